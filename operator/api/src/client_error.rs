//! Replaces those errors of the Kubernetes client that quote credentials: lines of a kubeconfig, a private key, the
//! environment and the output of a credential plugin, or the password of a proxy.

use std::error::Error;
use std::iter::successors;
use std::path::Path;

use kube::client::{AuthError, RustlsTlsError};
use kube::config::{KubeconfigError, LoadDataError};

/// Returns the message to show in place of `error` and its causes. `None` if they cannot contain a secret. `shown`
/// formats the path of a file.
pub fn without_secrets(error: &(dyn Error + 'static), shown: fn(&Path) -> String) -> Option<String> {
    successors(Some(error), |error| (*error).source()).find_map(|error| {
        let of_file = error.downcast_ref().and_then(|error| of_kubeconfig(error, shown));
        of_file.or_else(|| of_login(error.downcast_ref()?)).or_else(|| of_client(error.downcast_ref()?))
    })
}

fn of_kubeconfig(error: &KubeconfigError, shown: fn(&Path) -> String) -> Option<String> {
    let of_field = |field: &str, error: &LoadDataError| match error {
        LoadDataError::DecodeBase64(_) => {
            format!("{field}-data in the kubeconfig is not base64: encode the file in one line")
        }
        LoadDataError::ReadFile(cause, _) => {
            format!("cannot read the file that {field} in the kubeconfig names: {cause}")
        }
        LoadDataError::NoBase64DataOrFile => format!("the kubeconfig needs {field} or {field}-data"),
    };
    Some(match error {
        KubeconfigError::ReadConfig(cause, path) => {
            format!("cannot read the kubeconfig {}: {cause}", shown(path))
        }
        KubeconfigError::Parse(error) => {
            let place = error.location().map(|at| format!(" at line {}, column {}", at.line(), at.column()));
            format!(
                "the kubeconfig has invalid YAML or a wrong field{}: correct it",
                place.unwrap_or_default()
            )
        }
        KubeconfigError::LoadCertificateAuthority(error) => of_field("certificate-authority", error),
        KubeconfigError::LoadClientCertificate(error) => of_field("client-certificate", error),
        KubeconfigError::LoadClientKey(error) => of_field("client-key", error),
        KubeconfigError::ParseCertificates(_) => {
            "the CA of the kubeconfig is not valid PEM: copy it again".to_owned()
        }
        _ => return None,
    })
}

fn of_login(error: &AuthError) -> Option<String> {
    const PLUGIN: &str = "the credential plugin of the kubeconfig";
    Some(match error {
        AuthError::AuthExecRun { out, .. } => {
            format!("{PLUGIN} failed ({}): run its command to see why", out.status)
        }
        AuthError::AuthExecParse(_)
        | AuthError::ParseTokenKey(_)
        | AuthError::MalformedTokenExpirationDate(_) => {
            format!("{PLUGIN} printed no valid credential: run its command, and check its output")
        }
        AuthError::ReadTokenFile(cause, _) => {
            format!("cannot read the file with the token (tokenFile): {cause}")
        }
        _ => return None,
    })
}

fn of_client(error: &kube::Error) -> Option<String> {
    Some(match error {
        kube::Error::RustlsTls(RustlsTlsError::InvalidIdentityPem(_)) => {
            "the client certificate or key of the kubeconfig is not valid PEM: copy it again, with its line breaks".to_owned()
        }
        kube::Error::ProxyProtocolUnsupported { proxy_url } | kube::Error::ProxyProtocolDisabled { proxy_url, .. } => {
            let (scheme, host) = (proxy_url.scheme_str().unwrap_or_default(), proxy_url.host().unwrap_or_default());
            format!("the protocol of the proxy {scheme}://{host} is not supported")
        }
        _ => return None,
    })
}
