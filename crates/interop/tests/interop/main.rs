//! Tests of the codecs, the clients and the comparison of views.

mod serf;
mod tracker;
