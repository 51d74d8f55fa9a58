//! Tests of the codecs, the clients and the comparison of views.

mod cassandra;
mod serf;
mod tracker;
