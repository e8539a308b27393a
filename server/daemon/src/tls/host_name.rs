//! The hosts for which a certificate is valid.
//!
//! As in ZooKeeper, the common name counts if there are no alternative names, which keytool writes only on request.

use std::net::IpAddr;

use x509_parser::prelude::{GeneralName, X509Certificate};

use crate::config::HostNames;
use zke_key_stores::subject;

/// Returns whether a certificate is for this host.
pub(super) fn is_named(certificate: &X509Certificate<'_>, host: &str) -> bool {
    let is_this_host = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => host.parse::<IpAddr>().is_err() && is_host(name, host),
        GeneralName::IPAddress(bytes) => ip(bytes).is_some_and(|ip| host.parse() == Ok(ip)),
        _ => false,
    };
    let Some(names) = alternative_names(certificate) else { return false };
    if names.iter().any(|name| matches!(name, GeneralName::DNSName(_) | GeneralName::IPAddress(_))) {
        return names.iter().any(is_this_host);
    }
    common_host(certificate).is_some_and(|name| is_host(name, host))
}

/// Returns the common name if name constraints apply to it. webpki checks only alternative names.
pub(super) fn constrained_host<'c>(leaf: &'c X509Certificate<'_>, names: HostNames) -> Option<&'c str> {
    let host = common_host(leaf).filter(|name| names == HostNames::Checked || is_host_for_java(name))?;
    // As in Java, only an alternative name of the same kind replaces it.
    let replaces = |name: &GeneralName<'_>| {
        matches!(
            (name, host.parse::<IpAddr>()),
            (GeneralName::DNSName(_), Err(_)) | (GeneralName::IPAddress(_), Ok(_))
        )
    };
    (!alternative_names(leaf)?.iter().any(replaces)).then_some(host)
}

/// Returns whether the name constraints of `issuer` allow every host that `name` matches.
pub(super) fn allows(issuer: &X509Certificate<'_>, name: &str) -> bool {
    let Ok(Some(constraints)) = issuer.name_constraints() else { return true };
    let permitted = constraints.value.permitted_subtrees.iter().flatten();
    let permitted: Vec<_> = permitted.filter_map(|subtree| contains(&subtree.base, name)).collect();
    let is_excluded = constraints.value.excluded_subtrees.iter().flatten().any(|subtree| {
        contains(&subtree.base, name) == Some(true)
            || matches!(subtree.base, GeneralName::DNSName(domain) if reaches(name, domain))
    });
    (permitted.is_empty() || permitted.contains(&true)) && !is_excluded
}

/// Returns whether `name` or one of its parent domains matches `domain`. A wildcard can do so without being within it.
fn reaches(name: &str, domain: &str) -> bool {
    let mut parents = name.match_indices('.').map(|(dot, _)| &name[dot + 1..]);
    let labels = domain.trim_start_matches('.');
    let parent = parents.nth_back(labels.matches('.').count());
    is_host(name, domain) || parent.is_some_and(|parent| is_host(parent, labels))
}

/// Returns whether Java applies name constraints to this common name. Clients also have names such as `kafka_client`.
fn is_host_for_java(name: &str) -> bool {
    let is_dns_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte))
        && name.bytes().any(|byte| byte.is_ascii_alphabetic());
    is_dns_name || name.parse::<IpAddr>().is_ok()
}

/// Returns whether a subtree contains the host (RFC 5280, section 4.2.1.10), or `None` if it is for other kinds of names.
fn contains(subtree: &GeneralName<'_>, host: &str) -> Option<bool> {
    match (subtree, host.parse()) {
        (GeneralName::DNSName(domain), Err(_)) => {
            let (domain, host) = (domain.to_ascii_lowercase(), host.to_ascii_lowercase());
            let suffix = format!(".{}", domain.trim_start_matches('.'));
            Some(domain.is_empty() || host == domain || host.ends_with(&suffix))
        }
        (GeneralName::IPAddress(bytes), Ok(host)) => {
            let (network, mask) = bytes.split_at(bytes.len() / 2);
            Some(match (host, ip(network)?, ip(mask)?) {
                (IpAddr::V4(host), IpAddr::V4(network), IpAddr::V4(mask)) => host & mask == network & mask,
                (IpAddr::V6(host), IpAddr::V6(network), IpAddr::V6(mask)) => host & mask == network & mask,
                _ => false,
            })
        }
        _ => None,
    }
}

/// Returns the most specific common name, if it can be the name of a host.
fn common_host<'c>(certificate: &'c X509Certificate<'_>) -> Option<&'c str> {
    /// The longest name in DNS (RFC 1035, section 2.3.4). It bounds the work for each name constraint.
    const HOST_BYTES_MAX: usize = 255;
    let name = subject::complete(certificate.subject())?.iter_common_name().last()?.as_str().ok()?;
    (name.len() <= HOST_BYTES_MAX && !name.contains(' ')).then_some(name)
}

/// Returns `None` if the extension is invalid.
fn alternative_names<'c>(certificate: &'c X509Certificate<'_>) -> Option<&'c [GeneralName<'c>]> {
    let extension = certificate.subject_alternative_name().ok()?;
    Some(extension.map(|names| names.value.general_names.as_slice()).unwrap_or_default())
}

/// Compares a name in a certificate with a host. As in ZooKeeper, one `*` matches a DNS label or a part of one.
fn is_host(name: &str, host: &str) -> bool {
    let (name, host) = (name.to_ascii_lowercase(), host.to_ascii_lowercase());
    let Some((prefix, suffix)) = name.split_once('*') else { return name == host };
    let matched = host.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix));
    matched.is_some_and(|part| !part.contains('.')) && host.parse::<IpAddr>().is_err()
}

fn ip(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        16 => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use rcgen::GeneralSubtree::{DnsName, IpAddress};
    use rcgen::{CertificateParams, DnType, NameConstraints, SanType};
    use rustls_pki_types::UnixTime;
    use x509_parser::prelude::FromDer as _;
    use zke_test_ca::{Certified, ca_named, named};

    use super::super::provider;
    use super::super::trust_store::TrustStore;
    use super::super::usage::Usage;
    use super::*;

    #[test]
    fn name_constraints_apply_to_a_host_in_the_common_name() {
        let (root, mut team) = (Certified::ca(), ca_named("team"));
        team.name_constraints = Some(NameConstraints {
            permitted_subtrees: vec![
                DnsName("team.example".into()),
                IpAddress("10.1.0.0/16".parse().unwrap()),
            ],
            excluded_subtrees: vec![DnsName("db.team.example".into())],
        });
        let anchors = vec![root.der().clone()];
        let stores = [HostNames::Any, HostNames::Checked]
            .map(|names| TrustStore::new(anchors.clone(), names, &provider(&[]).unwrap()).unwrap());
        let team = root.issue(team);
        let chain = [team.der().clone()];
        let is_accepted = |name| {
            let leaf = team.issue(named(name, &[]));
            let now = UnixTime::now();
            stores
                .each_ref()
                .map(|trusted| trusted.verify_chain(leaf.der(), &chain, Usage::Client, now).is_ok())
        };
        for name in [
            "zk.Team.example",
            "team.example",
            "10.1.2.3",
            "Jane Doe",
            "*.zk.team.example",
            "zk-*.team.example",
        ] {
            assert_eq!(is_accepted(name), [true, true], "{name}");
        }
        for name in ["zk-1", "otherteam.example", "db.team.example", "10.2.0.1", "::1"] {
            assert_eq!(is_accepted(name), [false, false], "{name}");
        }
        for name in ["kafka_client", "svc:kafka", "1001", "*.team.example", "a.d*.team.example", "*.example"]
        {
            assert_eq!(is_accepted(name), [true, false], "{name}");
        }
    }

    #[test]
    fn the_most_specific_common_name_is_the_host() {
        let mut params = named("Users", &[]);
        // rcgen keeps one value for each type, so the second common name is given by its OID.
        params.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 3]), "zk-1");
        let certificate = Certified::self_signed(params);
        let (_, parsed) = X509Certificate::from_der(certificate.der()).unwrap();
        assert!(is_named(&parsed, "zk-1") && !is_named(&parsed, "Users"));
    }

    fn certificate(common_name: &str, names: &[&str]) -> Vec<u8> {
        Certified::self_signed(named(common_name, names)).der().to_vec()
    }

    #[test]
    fn dns_names_and_addresses_do_not_replace_each_other() {
        for (alternative, constrained) in [("10.0.0.1", Some("admin")), ("zk-1", None)] {
            let der = certificate("admin", &[alternative]);
            let (_, parsed) = X509Certificate::from_der(&der).unwrap();
            assert_eq!(constrained_host(&parsed, HostNames::Any), constrained);
        }
        let mut params = CertificateParams::default();
        params.subject_alt_names = vec![SanType::DnsName("10.0.0.1".try_into().unwrap())];
        let certificate = Certified::self_signed(params);
        assert!(!is_named(&X509Certificate::from_der(certificate.der()).unwrap().1, "10.0.0.1"));
    }

    #[test]
    fn a_certificate_names_its_hosts() {
        for (common_name, names, host, matches) in [
            ("zk-1", &[][..], "ZK-1", true),
            ("zk-1", &[], "zk-2", false),
            ("zk-1", &["zk-2"], "zk-1", false),
            ("x", &["zk-2", "10.0.0.2"], "zk-2", true),
            ("x", &["zk-2", "10.0.0.2"], "10.0.0.2", true),
            ("x", &["zk-2", "fe80::1"], "10.0.0.2", false),
            ("x", &["*.example"], "zk-1.example", true),
            ("x", &["*.example"], "a.zk-1.example", false),
            ("x", &["*.example"], "example", false),
            ("x", &["zk-*.example"], "ZK-1.example", true),
            ("x", &["zk-*.example"], "app.example", false),
            ("x", &["*.0.0.2"], "10.0.0.2", false),
        ] {
            let der = certificate(common_name, names);
            let (_, parsed) = X509Certificate::from_der(&der).expect("a certificate");
            assert_eq!(is_named(&parsed, host), matches, "{common_name} {names:?} {host}");
        }
    }
}
