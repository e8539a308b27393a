//! Access to the API server, for objects of any kind: connections, lists, writes and events.

pub mod adoption;
pub mod apply;
pub mod client;
pub mod conditions;
pub mod events;
#[cfg(test)]
pub mod fake_api;
pub mod finalizers;
pub mod oversized;
pub mod pages;
pub mod pods;
pub mod warnings;

use kube::core::NamespaceResourceScope;
use kube::{Api, Client, Resource};

pub const FIELD_MANAGER: &str = "zke-operator";
pub const MANAGED_BY_LABEL: &str = "app.kubernetes.io/managed-by";

pub fn api<K>(client: &Client, namespace: Option<&str>) -> Api<K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    match namespace {
        Some(namespace) => Api::namespaced(client.clone(), namespace),
        None => Api::all(client.clone()),
    }
}
