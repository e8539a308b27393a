//! The console of real processes, over plain HTTP. `testing/browser` uses it in Chromium.

mod access;
mod benchmark;
mod changes;
mod facts;
mod scene;
mod web;
