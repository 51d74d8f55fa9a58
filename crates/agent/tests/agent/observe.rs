//! `bruit observe`, against mock nodes and against real clusters.

mod command;
mod serf;
