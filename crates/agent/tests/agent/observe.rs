//! `bruit observe`, against mock nodes and against real clusters.

mod cassandra;
mod command;
mod serf;
