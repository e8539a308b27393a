//! A token service that is late or overloaded. It has the protocol of the agent of EKS Pod Identity, or that of STS.

use std::time::{Duration, Instant};
use std::{iter, thread};

use serde_json::json;
use zke_kit::stores::{ACCESS_KEY, SECRET_KEY, Store};

use super::proxy::{Message, Proxy};
use super::{Scene, Variables};
use crate::archive::program::{run, turn};

const LATE: Duration = Duration::from_secs(20);

fn keys() -> Message {
    let keys = json!({"AccessKeyId": ACCESS_KEY, "SecretAccessKey": SECRET_KEY, "Token": "", "Expiration": "2099-01-01T00:00:00Z"});
    Message::answer(200, &keys.to_string())
}

/// Starts an STS that first refuses with each of these codes. Also returns its CA.
fn sts(codes: impl IntoIterator<Item = &'static str, IntoIter: Send + 'static>) -> (Proxy, String) {
    let mut codes = codes.into_iter();
    let keys = format!(
        "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
         <AccessKeyId>{ACCESS_KEY}</AccessKeyId><SecretAccessKey>{SECRET_KEY}</SecretAccessKey>\
         <SessionToken></SessionToken><Expiration>2099-01-01T00:00:00Z</Expiration>\
         </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"
    );
    Proxy::with_tls(move |_| {
        Some(match codes.next() {
            Some(code) => Message::answer(
                400,
                &format!(
                    "<ErrorResponse><Error><Type>Sender</Type><Code>{code}</Code></Error></ErrorResponse>"
                ),
            ),
            None => Message::answer(200, &keys),
        })
    })
}

#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only stores"]
fn a_backup_waits_for_a_late_token_service_and_reports_an_outage_as_temporary() {
    let _turn = turn();
    let scene = Scene::new(Store::s3().unwrap());
    let token = scene.file("token", "of-the-pod");
    let start = |prefix: &str, identity: Variables<'_>| {
        let mut command = scene.backup(&scene.store.url(prefix), identity);
        thread::spawn(move || {
            run(command.env_remove("AWS_ACCESS_KEY_ID").env_remove("AWS_SECRET_ACCESS_KEY"))
        })
    };
    let back_up = |prefix: &str, url: &str, token: &str| {
        start(
            prefix,
            &[("AWS_CONTAINER_CREDENTIALS_FULL_URI", url), ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token)],
        )
    };
    let with_role = |prefix: &str, (sts, ca): &(Proxy, String)| {
        start(
            prefix,
            &[
                ("AWS_ENDPOINT_URL_STS", &sts.url),
                ("ZKE_STORE_CA_FILE", &scene.file(prefix, ca)),
                ("AWS_ROLE_ARN", "arn:aws:iam::111122223333:role/backups"),
                ("AWS_WEB_IDENTITY_TOKEN_FILE", &token),
            ],
        )
    };
    let passing = sts(["InvalidIdentityToken", "IDPCommunicationError"]);
    let (lasting, expired) = (sts(iter::repeat("InvalidIdentityToken")), sts(["ExpiredTokenException"]));
    let [after_fault, without_provider, too_old] =
        [("passing", &passing), ("lasting", &lasting), ("expired", &expired)]
            .map(|(prefix, sts)| with_role(prefix, sts));

    let begun = Instant::now();
    let busy =
        Proxy::start(move |_| Some(if begun.elapsed() < LATE { Message::answer(429, "") } else { keys() }));
    let down = Proxy::start(|_| Some(Message::answer(503, "")));
    // No other test uses this address, so the port stays closed.
    let late = Proxy::start_at("127.0.88.1:0", |_| None).url.clone();
    let [after_start, after_overload, never] = [("late", &late), ("busy", &busy.url), ("down", &down.url)]
        .map(|(prefix, url)| back_up(prefix, url, &token));
    let without_token = back_up("none", &down.url, &format!("{token}.missing"));

    thread::sleep(LATE);
    let _late = Proxy::start_at(late.trim_start_matches("http://"), |_| Some(keys()));
    after_start.join().unwrap().succeeded();
    after_overload.join().unwrap().succeeded();
    without_token.join().unwrap().failed("AccessDenied", "the identity of this pod");
    never.join().unwrap().failed("StoreUnreachable", "HTTP 503");
    after_fault.join().unwrap().succeeded();
    without_provider.join().unwrap().failed("StoreUnreachable", "OIDC provider");
    too_old.join().unwrap().failed("AccessDenied", "ExpiredTokenException");
}
