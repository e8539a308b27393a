//! The tests with real clients, and those on the local Kubernetes.

mod backup;
mod certificates;
mod chart_values;
mod clickhouse;
mod clients;
mod dockerfile;
mod documents;
mod ensemble;
mod fields;
mod flux;
mod import;
mod kerberos;
mod life;
mod local_cluster;
mod main_job;
mod many_ensembles;
mod memory;
mod monitoring;
mod network;
mod operations;
mod pods;
mod pravega;
mod pulsar;
mod quickstart;
mod restore;
mod security;
