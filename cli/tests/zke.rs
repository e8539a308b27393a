//! Uses the program as a person does: with servers from a `zoo.cfg`, with Apache ZooKeeper, and on the local Kubernetes.

mod backups;
mod clients;
mod cluster;
mod credential_plugin;
mod encryption;
mod growth;
mod jobs;
mod moments;
mod on_call;
mod proxy;
mod reference;
mod released;
mod secrets;
mod servers;
mod shell;
