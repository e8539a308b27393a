//! Runs the credential plugin of a kubeconfig once, and again when its token expires.
//!
//! kube would run it three times for each client. A run can take seconds, or ask for a second factor.

use std::process::Stdio;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::AUTHORIZATION;
use http::{HeaderValue, Request};
use jiff::{SignedDuration, Timestamp};
use kube::client::{AuthError, Body};
use kube::config::{ExecConfig, ExecInteractiveMode};
use kube::{Client, Config, Error};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::sync::Mutex;

/// How long before its end a credential is renewed, so that it is still valid when the request arrives.
const MARGIN: SignedDuration = SignedDuration::from_secs(10);

/// The last credential, with the call that returned it. Some commands create several clients.
static LAST: Mutex<Option<(Value, Credential)>> = Mutex::const_new(None);

/// Kubernetes' `ExecCredential`.
#[derive(Deserialize)]
struct Output {
    status: Credential,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Credential {
    expiration_timestamp: Option<Timestamp>,
    token: Option<String>,
    client_certificate_data: Option<String>,
    client_key_data: Option<String>,
}

/// Creates the client for a kubeconfig with or without a plugin.
pub async fn client(mut config: Config) -> Result<Client, Error> {
    let user = &mut config.auth_info;
    let has_other_login = user.auth_provider.is_some()
        || user.password.is_some()
        || user.token.is_some()
        || user.token_file.is_some();
    let Some(plugin) = user.exec.take_if(|_| !has_other_login) else { return Client::try_from(config) };
    let first = credential(&plugin).await.map_err(Error::Auth)?;
    if let Some((certificate, key)) = first.client_certificate_data.zip(first.client_key_data) {
        user.client_certificate_data = Some(STANDARD.encode(certificate));
        user.client_key_data = Some(STANDARD.encode(key).into());
        return Client::try_from(config);
    }
    let (namespace, anonymous) = (config.default_namespace.clone(), Client::try_from(config)?);
    let with_token = tower::service_fn(move |mut request: Request<Body>| {
        let (plugin, anonymous) = (plugin.clone(), anonymous.clone());
        async move {
            authorize(&mut request, &plugin).await.map_err(Error::Auth)?;
            anonymous.send(request).await
        }
    });
    Ok(Client::new(with_token, namespace))
}

async fn authorize(request: &mut Request<Body>, plugin: &ExecConfig) -> Result<(), AuthError> {
    let Some(token) = credential(plugin).await?.token else { return Ok(()) };
    let mut value =
        HeaderValue::try_from(format!("Bearer {token}")).map_err(AuthError::InvalidBearerToken)?;
    value.set_sensitive(true);
    request.headers_mut().insert(AUTHORIZATION, value);
    Ok(())
}

async fn credential(plugin: &ExecConfig) -> Result<Credential, AuthError> {
    let call = json!([plugin, plugin.cluster]);
    // The lock makes concurrent requests wait for one run.
    let mut last = LAST.lock().await;
    if let Some((_, credential)) = last.as_ref().filter(|(earlier, _)| *earlier == call)
        && credential.expiration_timestamp.is_none_or(|end| Timestamp::now() + MARGIN < end)
    {
        return Ok(credential.clone());
    }
    let credential = run(plugin).await?;
    *last = Some((call, credential.clone()));
    Ok(credential)
}

/// Runs the plugin as "client-go credential plugins" in Kubernetes' manual describes it.
async fn run(plugin: &ExecConfig) -> Result<Credential, AuthError> {
    let is_interactive = plugin.interactive_mode != Some(ExecInteractiveMode::Never);
    let terminal = || if is_interactive { Stdio::inherit() } else { Stdio::null() };
    let mut spec = json!({"interactive": is_interactive});
    if plugin.provide_cluster_info {
        spec["cluster"] = json!(plugin.cluster);
    }
    let input = json!({"apiVersion": plugin.api_version, "kind": "ExecCredential", "spec": spec});
    let program = plugin.command.as_ref().ok_or(AuthError::MissingCommand)?;
    let child = Command::new(program)
        .args(plugin.args.iter().flatten())
        .envs(
            plugin
                .env
                .iter()
                .flatten()
                .filter_map(|variable| variable.get("name").zip(variable.get("value"))),
        )
        .env("KUBERNETES_EXEC_INFO", input.to_string())
        .stdin(terminal())
        .stderr(terminal())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(AuthError::AuthExecStart)?;
    let out = child.wait_with_output().await.map_err(AuthError::AuthExecStart)?;
    if !out.status.success() {
        return Err(AuthError::AuthExecRun { cmd: program.clone(), out: Box::new(out) });
    }
    // Like kubectl, this accepts YAML too.
    let output = serde_saphyr::from_slice::<Output>(&out.stdout);
    Ok(output.map_err(|error| AuthError::AuthExecParse(Box::new(error)))?.status)
}
