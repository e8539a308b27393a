//! Moves a swapped release to the operator as docs/tasks/chart-operations.md says, while a Java client checks its writes.

use std::fs;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::chart_move::ChartMove;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, manifest};
use zke_e2e::firewall::Firewall;
use zke_e2e::image::Image;
use zke_e2e::kubectl::condition;
use zke_e2e::old_servers::OldChart;
use zke_e2e::rules::{Rules, SMALL_MIB};
use zke_e2e::scenario::Scenario;
use zke_e2e::swap_client::SwapClient;
use zke_kit::wait::wait_for;

use super::super::expect_refusal;
use super::super::tasks::section_blocks;
use super::super::tenant::{NAME, Tenant};
use super::{MICRO_MIB, NEW_CHART, Release, Tool, for_local_cluster, old_values};

const MOVE: (&str, &str) = ("docs/tasks/chart-operations.md", "## Move to the operator");
const LEAVE: (&str, &str) = ("docs/tasks/chart-operations.md", "## Leave Helm");
const GIVE_UP: (&str, &str) = ("docs/reference/move-to-operator.md", "### Give up");
const WAY_BACK: (&str, &str) = ("docs/reference/move-to-operator.md", "## Back to ZooKeeper after the move");
const LOG_DIR: &str = "/bitnami/zookeeper/dataLog";
/// The revisions of the release.
const ZOOKEEPER: u32 = 1;
const SWAP: u32 = 2;

/// Creates the Secret `zk-tls`, and leaves its CA in `ca.crt`.
const CERTIFICATE: &str = "new='openssl req -x509 -newkey rsa:2048 -nodes -days 30'
    $new -subj /CN=shop -keyout ca.key -out ca.crt
    $new -subj /CN=shop-zookeeper -CA ca.crt -CAkey ca.key -keyout tls.key -out tls.crt \
        -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:shop-zookeeper
    kubectl create secret generic zk-tls --from-file=ca.crt --from-file=tls.crt --from-file=tls.key";

/// The value of `ensemble.moveToOperator`, and the position of its blocks on the page.
#[derive(Clone, Copy)]
enum Change {
    Check,
    Move,
}

impl Change {
    /// Upgrades the release with the values of the page.
    fn apply(self, tenant: &Tenant<'_>) -> Result<()> {
        self.apply_with(tenant, "")
    }

    fn apply_with(self, tenant: &Tenant<'_>, flags: &str) -> Result<()> {
        let values: [_; 2] = section_blocks(tenant, MOVE, "yaml")?;
        let own =
            values[self as usize].strip_prefix("zookeeper:").context("the values are not a subchart's")?;
        fs::write(tenant.folder.join("move.yaml"), own)?;
        Tool::Helm
            .deploy(
                tenant,
                &format!("{NEW_CHART} --set global.imageRegistry=ghcr.io --values move.yaml {flags}"),
            )
            .map(drop)
    }

    /// Runs the commands with which the page waits for the change.
    fn wait(self, tenant: &Tenant<'_>) -> Result<()> {
        let commands: [_; 2] = section_blocks(tenant, MOVE, "sh")?;
        let state = || tenant.run("kubectl get pods,jobs,pvc; kubectl describe zke").unwrap_or_default();
        tenant.run(&commands[self as usize]).map(drop).with_context(state)
    }

    fn follow(self, tenant: &Tenant<'_>) -> Result<()> {
        self.apply(tenant).and_then(|()| self.wait(tenant))
    }
}

pub(super) fn open(namespace: &str) -> Result<(Scenario, OldChart)> {
    // The client runs beside two Jobs for each old claim. A quota counts an ended pod for some more seconds, so without
    // spare room, Kubernetes would delay the next Job.
    let scenario = Scenario::under(namespace, Rules::default().member_mib(MICRO_MIB).room_for(6, SMALL_MIB))?;
    let old = OldChart::prepare(&scenario.checkout, &scenario.cluster)?;
    Ok((scenario, old))
}

/// Installs ZooKeeper with these further values, and swaps it.
fn swapped<'a>(
    tenant: Tenant<'a>,
    old: &OldChart,
    servers: usize,
    more: &[(&str, Value)],
) -> Result<(Release<'a>, ChartMove<'a>)> {
    let (scenario, mut values) = (tenant.scenario, old_values(old, servers));
    more.iter().for_each(|(key, value)| values[key] = value.clone());
    fs::write(tenant.folder.join("values.json"), values.to_string())?;
    Tool::Helm.deploy(&tenant, &format!("'{}'", old.folder.display()))?;
    let mut release = Release::start(tenant, old, &values)?;
    Tool::Helm.swap(&release.tenant)?;
    release.expect_zkd("the swap")?;
    Ok((release, ChartMove::before(scenario, NAME)?))
}

/// Expects that `zke` addresses the chart's members: under the operator, it would restart them itself.
fn expect_chart_serves(release: &mut Release<'_>, moving: &ChartMove<'_>, step: &str) -> Result<()> {
    release.client.expect_same_session(step)?;
    moving.expect_old_members()?;
    ensure!(release.tenant.run("zke status")?.contains("leader"));
    expect_refusal(release.tenant.run("zke restart"), "kubectl rollout restart")
}

/// Prints the operator's events, which show where the clients' pause comes from.
fn print_steps(scenario: &Scenario) -> Result<()> {
    let events = "get events --field-selector=involvedObject.kind=ZkEnsemble --sort-by=.eventTime";
    println!(
        "{}",
        scenario.run(&format!("{events} --output=custom-columns=:.eventTime,:.reason,:.message"))?
    );
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn three_servers_move_with_their_logins_their_ca_and_their_sessions() -> Result<()> {
    let (scenario, old) = open("move-three")?;
    let tenant = Tenant::of(&scenario)?;
    tenant.run(CERTIFICATE)?;
    let auth = json!({"client": {"enabled": true, "serverUsers": "app", "serverPasswords": "secret"}});
    let tls = json!({"client": {"enabled": true, "existingSecret": "zk-tls"}});
    let (mut release, moving) = swapped(tenant, &old, 3, &[("auth", auth), ("tls", tls)])?;
    let held = expect_access(&release.tenant)?;

    Change::Check.follow(&release.tenant)?;
    let forecast = moving.expect_checked()?;
    println!("{forecast}");
    ensure!(
        forecast.contains("will wait about") && forecast.contains("session timeout is 30 s"),
        "{forecast}"
    );
    expect_chart_serves(&mut release, &moving, "the check")?;
    Change::Move.follow(&release.tenant)?;
    ensure!(
        condition(&moving.ensemble.object()?, "Initialized") == Some("True"),
        "the page's wait ends early"
    );
    moving.expect_moved()?;
    print_steps(&scenario)?;
    release.client.expect_same_session("the move")?;
    ensure!(expect_access(&release.tenant)? == held, "the ephemeral node has changed");
    moving.expect_scheduled_backup()?;
    expect_certificate_user(&release.tenant)?;

    let claims = moving.new_claims()?;
    release
        .tenant
        .run(&format!("kubectl delete zke {NAME}; kubectl wait --for=delete statefulset/{NAME}"))?;
    Change::Move.follow(&release.tenant)?;
    moving.expect_moved()?;
    ensure!(moving.new_claims()? == claims, "a new ZkEnsemble has not adopted the claims");
    release.client.expect_writes("a new ZkEnsemble")?;
    leave_helm(&mut release, &moving)
}

/// Expects that a ZkUser logs in with its certificate, and that another certificate still changes nothing.
fn expect_certificate_user(tenant: &Tenant<'_>) -> Result<()> {
    tenant.scenario.apply(&json!({
        "apiVersion": "zkensemble.dev/v1alpha1", "kind": "ZkUser", "metadata": {"name": "orders"},
        "spec": {"ensembleRef": {"name": NAME}, "authentication": "Certificate"},
    }))?;
    tenant.run("kubectl wait --for=condition=Ready zku/orders --timeout=3m")?;
    let host = tenant.run(&format!("kubectl get service {NAME} --output=jsonpath={{.spec.clusterIP}}"))?;
    let zke = format!("zke --hosts {host}:3181 --ca ca.crt --server-name {NAME}");
    tenant.run(&format!(
        "for part in crt key; do
            kubectl get secret orders --output=\"jsonpath={{.data.tls\\.$part}}\" | base64 --decode >orders.$part
        done
        {zke} --cert orders.crt --key orders.key ls /
        {zke} --cert tls.crt --key tls.key --sasl --user app:secret ls /"
    ))?;
    expect_refusal(tenant.run(&format!("{zke} --cert tls.crt --key tls.key ls /")), "requires a valid login")
}

/// Follows the page, and expects that no member restarts.
fn leave_helm(release: &mut Release<'_>, moving: &ChartMove<'_>) -> Result<()> {
    let (tenant, members) = (&release.tenant, moving.members()?);
    let ([values], [commands]) =
        (section_blocks(tenant, LEAVE, "yaml")?, section_blocks(tenant, LEAVE, "sh")?);
    fs::write(tenant.folder.join("keep.yaml"), values.trim_start_matches("zookeeper:"))?;
    Change::Move.apply_with(tenant, "--values keep.yaml")?;
    tenant.run(&commands)?;
    ensure!(tenant.run("helm status shop").is_err(), "the release still exists");
    expect_access(tenant)?;
    let pauses = release.client.expect_writes("the uninstall")?;
    moving.expect_moved()?;
    ensure!(pauses.is_empty() && moving.members()? == members, "the members have restarted: {pauses:?}");
    moving.expect_scheduled_backup()
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_move_attaches_no_old_volume_again() -> Result<()> {
    move_on("move-attached", "zke-slow-to-attach", |scenario, _| {
        // A pod whose volume is attached already starts within seconds.
        let pods = scenario.get("events?fieldSelector=involvedObject.kind=Pod")?["items"].take();
        let time = |pod: &Value, reason: &str| {
            let mut events = pods.as_array()?.iter();
            let found = events.find(|it| it["involvedObject"]["uid"] == *pod && it["reason"] == reason)?;
            found["metadata"]["creationTimestamp"].as_str()?.parse::<jiff::Timestamp>().ok()
        };
        let objects = pods.as_array().into_iter().flatten().map(|event| &event["involvedObject"]);
        let kinds = ["-check-archive-", "-fill-", "-seal-"];
        let jobs = objects.filter(|pod| kinds.iter().any(|kind| pod["name"].to_string().contains(kind)));
        let waits = Vec::from_iter(jobs.filter_map(|pod| {
            Some(time(&pod["uid"], "Started")?.duration_since(time(&pod["uid"], "Scheduled")?).as_secs())
        }));
        ensure!(waits.len() >= 7 && waits.iter().all(|seconds| *seconds < 20), "{waits:?}");
        Ok(())
    })
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn members_on_local_disks_keep_their_nodes() -> Result<()> {
    move_on("move-local", "zke-node-bound", |scenario, nodes| {
        ensure!(nodes_of_members(scenario)? == nodes, "a member has left its node: {nodes}");
        Ok(())
    })
}

/// Moves three members with required anti-affinity on volumes of a class. `expect` gets their nodes before the move.
fn move_on(namespace: &str, class: &str, expect: fn(&Scenario, &str) -> Result<()>) -> Result<()> {
    let (scenario, old) = open(namespace)?;
    let (tenant, mut values) = (Tenant::of(&scenario)?, old_values(&old, 3));
    values["persistence"]["storageClass"] = json!(class);
    fs::write(tenant.folder.join("values.json"), values.to_string())?;
    Tool::Helm.deploy(&tenant, NEW_CHART)?;
    tenant.wait_for_rollout()?;
    let mut client = SwapClient::start(&scenario, &old, NAME, &values)?;
    client.expect_writes("the start")?;
    let (moving, nodes) = (ChartMove::before(&scenario, NAME)?, nodes_of_members(&scenario)?);

    let other_class = "--set persistence.storageClass=zke-movable";
    Change::Check.follow(&tenant)?;
    Change::Move.apply_with(&tenant, other_class)?;
    let refusal = moving.ensemble.wait_for_reason("Stalled", "MoveRefused")?;
    ensure!(refusal.contains("ensemble.spec.storage.storageClassName"), "{refusal}");
    Change::Move.apply_with(
        &tenant,
        &format!("{other_class} --set ensemble.spec.storage.storageClassName={class}"),
    )?;
    moving.expect_moved()?;
    print_steps(&scenario)?;
    client.expect_writes("the move")?;
    expect(&scenario, &nodes)
}

fn nodes_of_members(scenario: &Scenario) -> Result<String> {
    scenario.run(&format!("get pods {NAME}-0 {NAME}-1 {NAME}-2 --output=jsonpath={{..nodeName}}"))
}

/// Expects TLS with the old CA at port 3181 of the Service and of a pod, and the refusal of a client without a password.
/// Returns the metadata of the Java client's ephemeral node.
fn expect_access(tenant: &Tenant<'_>) -> Result<String> {
    let mut held = String::new();
    for (object, field) in
        [(format!("service/{NAME}"), "spec.clusterIP"), (format!("pod/{NAME}-0"), "status.podIP")]
    {
        let host = tenant.run(&format!("kubectl get {object} --output=jsonpath={{.{field}}}"))?;
        let (plain, tls) = (
            format!("zke --hosts {host}:2181"),
            format!("zke --hosts {host}:3181 --ca ca.crt --server-name {NAME}"),
        );
        for zke in [plain, tls] {
            held = tenant.run(&format!("{zke} --sasl --user app:secret stat /held"))?;
            // The root is open to all, so only the missing login can refuse this.
            ensure!(tenant.run(&format!("{zke} ls /")).is_err(), "`{zke}` needs no password");
        }
    }
    Ok(held)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn three_servers_swap_and_move_in_a_namespace_that_denies_everything() -> Result<()> {
    let (scenario, old) = open("move-denied")?;
    // Of the pods, only the client lacks this label. The test asks ZooKeeper for its role at port 8080.
    let client = json!({"matchExpressions": [{"key": "app.kubernetes.io/name", "operator": "DoesNotExist"}]});
    for (name, spec) in [
        ("deny", json!({"podSelector": {}, "policyTypes": ["Ingress", "Egress"]})),
        ("client", json!({"podSelector": client, "policyTypes": ["Egress"], "egress": [{}]})),
        ("roles", json!({"podSelector": {}, "ingress": [{"ports": [{"port": 8080}]}]})),
    ] {
        let kind = "NetworkPolicy";
        scenario.apply_unchanged(
            &json!({"apiVersion": "networking.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}),
        )?;
    }
    let _firewall = Firewall::start(&scenario)?;
    let policy = [("networkPolicy", json!({"enabled": true}))];
    let (mut release, moving) = swapped(Tenant::of(&scenario)?, &old, 3, &policy)?;
    Change::Check.follow(&release.tenant)?;
    Change::Move.follow(&release.tenant)?;
    moving.expect_moved()?;
    release.client.expect_writes("the move")?;
    moving.expect_scheduled_backup()?;

    let rules = scenario.json(&format!("get networkpolicy {NAME}-members"))?["spec"]["ingress"].take();
    let open = rules.as_array().into_iter().flatten().filter(|rule| rule["from"].is_null());
    ensure!(Vec::from_iter(open.map(|rule| &rule["ports"][0]["port"])) == [2181], "{rules:#}");
    let ports = scenario.get(&format!("services/{NAME}-headless"))?["spec"]["ports"].to_string();
    ensure!(ports.contains("tcp-client"), "{ports}");
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn one_server_with_a_volume_for_the_log_moves_when_the_quota_has_room() -> Result<()> {
    let (scenario, old) = open("move-one")?;
    let (mut release, moving) = swapped(Tenant::of(&scenario)?, &old, 1, &[("dataLogDir", json!(LOG_DIR))])?;
    // The two old claims and that of the backups fit.
    scenario.run("create quota claims --hard=persistentvolumeclaims=2")?;
    for (change, step) in [(Change::Check, "a refused check"), (Change::Move, "a refused move")] {
        if let Change::Move = change {
            scenario.run(r#"patch quota claims --patch={"spec":{"hard":{"persistentvolumeclaims":3}}}"#)?;
        }
        change.apply(&release.tenant)?;
        expect_quota_refusal(&moving.ensemble)?;
        ensure!(release.tenant.run("zke status")?.contains("persistentvolumeclaims"), "zke hides {step}");
        expect_chart_serves(&mut release, &moving, step)?;
    }
    scenario.run("delete quota claims")?;
    Change::Move.wait(&release.tenant)?;
    moving.expect_moved()?;
    print_steps(&scenario)?;
    release.client.expect_same_session("the move")?;
    release.tenant.run("zke stat /held")?;
    moving.expect_scheduled_backup()?;
    expect_no_import(&scenario)
}

fn expect_quota_refusal(ensemble: &Ensemble<'_>) -> Result<()> {
    let generation = ensemble.object()?["metadata"]["generation"].take();
    ensemble
        .wait_for_status("the present generation", |status| status["observedGeneration"] == generation)?;
    let message = ensemble.wait_for_reason("Stalled", "MoveRefused")?;
    println!("{message}");
    ensure!(message.contains("claims") && message.contains("persistentvolumeclaims"), "{message}");
    Ok(())
}

/// Expects that `bootstrap.import` refuses ZooKeeper's files, which lack every write since the swap.
fn expect_no_import(scenario: &Scenario) -> Result<()> {
    let claim = json!({"claimName": format!("data-{NAME}-0"), "logClaimName": format!("data-log-{NAME}-0")});
    let mut importing = manifest("outdated", 1);
    importing["spec"]["bootstrap"] = json!({"import": {"servers": 1, "persistentVolumeClaims": [claim]}});
    scenario.apply(&importing)?;
    let message = Ensemble::existing(scenario, "outdated").wait_for_reason("Stalled", "ArchiveRefused")?;
    println!("{message}");
    ensure!(message.contains("zkd"), "{message}");
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn rollbacks_before_and_after_the_seal_lose_no_write() -> Result<()> {
    let (scenario, old) = open("move-rollbacks")?;
    let (mut release, moving) = swapped(Tenant::of(&scenario)?, &old, 3, &[])?;
    give_up(&mut release, &moving)?;
    let (tenant, abandoned) = (&release.tenant, moving.new_claims()?);
    ensure!(abandoned.len() == 3, "{abandoned:?}");

    let moving = ChartMove::before(&scenario, NAME)?;
    Change::Check.follow(tenant)?;
    moving.expect_checked()?;
    let check = tenant.run("helm history shop | tail -1 | cut -f1")?.trim().parse()?;
    moving.before_the_seal(
        || {
            let upgrade = Change::Move.apply_with(tenant, "--rollback-on-failure --timeout=45s");
            ensure!(upgrade.is_err() && moving.is_check_only()?, "Helm has not rolled back: {upgrade:?}");
            Ok(())
        },
        || Ok(()),
    )?;
    moving.expect_moved()?;
    Change::Move.follow(tenant)?;
    release.client.expect_writes("a rollback in the pause")?;
    ensure!(moving.new_claims()?.iter().all(|(claim, uid)| abandoned[claim] != *uid), "a claim was adopted");
    for revision in [check, SWAP, ZOOKEEPER] {
        roll_back_late(&mut release, &moving, revision, "")?;
    }
    roll_back_late(&mut release, &moving, check, "--server-side=false")?;
    roll_back_without_old_claims(&mut release)
}

/// Expects that a rollback onto blank claims serves nobody, and that the advice in the log brings the data back.
fn roll_back_without_old_claims(release: &mut Release<'_>) -> Result<()> {
    let tenant = &release.tenant;
    tenant.run(&format!("kubectl delete pvc data-{NAME}-0 data-{NAME}-1 data-{NAME}-2"))?;
    delete_and_roll_back(tenant)?;
    (0..3).try_for_each(|member| tenant.wait_for_log(member, "ensemble.moveToOperator=move"))?;
    release.client.expect_no_writes("on blank claims")?;
    Change::Move.follow(tenant)?;
    release.client.expect_writes("a rollback without the old claims").map(drop)
}

fn delete_and_roll_back(tenant: &Tenant<'_>) -> Result<()> {
    let [commands] = section_blocks(tenant, GIVE_UP, "sh")?;
    tenant.run(&commands.replace("REVISION", &SWAP.to_string())).map(drop)
}

/// Holds a move before its first seal, and rolls it back as the page says.
fn give_up(release: &mut Release<'_>, moving: &ChartMove<'_>) -> Result<()> {
    let tenant = &release.tenant;
    Change::Check.follow(tenant)?;
    moving.before_the_seal(
        || Change::Move.apply(tenant),
        || {
            release.client.expect_no_writes("before the seal")?;
            delete_and_roll_back(tenant)
        },
    )?;
    tenant.wait_for_rollout()?;
    release.client.expect_writes("a rollback before the seal")?;
    moving.expect_addresses()
}

/// Expects that neither a rollback after the seal nor the next upgrade disturbs the members or the client.
fn roll_back_late(
    release: &mut Release<'_>,
    moving: &ChartMove<'_>,
    revision: u32,
    flags: &str,
) -> Result<()> {
    let members = moving.members()?;
    expect_refusal(release.tenant.run(&format!("helm rollback shop {revision} {flags}")), "StatefulSet")?;
    // The operator reaches its members again, even if the rollback has overwritten their NetworkPolicy.
    wait_for("the operator's NetworkPolicy", READY_LIMIT, || {
        let policy =
            release.tenant.scenario.json(&format!("get networkpolicy {NAME}-members"))?["spec"].take();
        ensure!(policy.to_string().contains("2889"), "{policy:#}");
        Ok(Some(()))
    })?;
    release.client.expect_same_session(&format!("a rollback to revision {revision}"))?;
    // New connections show where the Services lead now.
    for (service, address) in &moving.addresses {
        let address = address.as_str().unwrap_or_default();
        release.tenant.run(&format!("zke --hosts {address}:2181 set /{service}-{revision} data"))?;
    }
    Change::Move.follow(&release.tenant)?;
    release.client.expect_same_session("the next upgrade")?;
    release.tenant.run(&format!("zke get /{NAME}-{revision}"))?;
    ensure!(moving.members()? == members, "a member has restarted");
    moving.expect_moved()
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_move_continues_after_kills_of_the_operator_and_of_its_pods() -> Result<()> {
    let (scenario, old) = open("move-kills")?;
    let (mut release, moving) = swapped(Tenant::of(&scenario)?, &old, 3, &[])?;
    Change::Check.follow(&release.tenant)?;
    Change::Move.apply(&release.tenant)?;
    let mut steps = Vec::new();
    while let Some(step) = next_step(&moving.ensemble, &steps)? {
        kill_all(&scenario)?;
        steps.push(step);
    }
    println!("killed in the steps {steps:?}");
    ensure!(["Restore", "SealChart"].iter().all(|step| steps.iter().any(|it| it == step)), "{steps:?}");
    moving.expect_moved()?;
    release.client.expect_writes("a move with kills").map(drop)
}

/// Waits for a step of the move that is not among `done`. Returns nothing when the move has ended.
fn next_step(ensemble: &Ensemble<'_>, done: &[String]) -> Result<Option<String>> {
    let begun = Instant::now();
    // Most steps are shorter than the pauses of `wait_for`.
    loop {
        let object = ensemble.object()?;
        match object["status"]["operation"]["step"].as_str() {
            _ if condition(&object, "Initialized") == Some("True") => return Ok(None),
            Some(step) if done.iter().all(|it| it != step) => return Ok(Some(step.to_owned())),
            _ => ensure!(begun.elapsed() < READY_LIMIT, "no step after {done:?}: {:#}", object["status"]),
        }
        sleep(Duration::from_millis(50));
    }
}

/// Kills the operator, and every pod of the namespace but the client.
fn kill_all(scenario: &Scenario) -> Result<()> {
    let operator = "--namespace zke-system pod --selector=app.kubernetes.io/name=zke-operator";
    scenario.kubectl.run(&format!("delete {operator} --grace-period=0 --force"))?;
    scenario.run("delete pods --field-selector=metadata.name!=client --now --wait=false").map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_export_brings_zookeeper_back_after_the_move() -> Result<()> {
    let (scenario, old) = open("move-back")?;
    let (mut release, moving) = swapped(Tenant::of(&scenario)?, &old, 3, &[])?;
    Change::Check.follow(&release.tenant)?;
    Change::Move.follow(&release.tenant)?;
    release.client.expect_writes("the move")?;

    scenario.cluster.import(&shell_image()?)?;
    let commands: [_; 4] = section_blocks(&release.tenant, WAY_BACK, "sh")?;
    let state = || scenario.run("get zke,pods,pvc,events").unwrap_or_default();
    println!("{}", release.tenant.run(&for_local_cluster(&commands.join("\n"))).with_context(state)?);
    // The StatefulSet and the headless Service are new.
    release.before.clear();
    release.expect_zookeeper("the way back")?;
    let address = scenario.get(&format!("services/{NAME}"))?["spec"]["clusterIP"].take();
    ensure!(address == moving.addresses[NAME], "the Service has another address");
    Ok(())
}

/// Returns the image of this machine's shell, under the name that the page uses. The nodes reach no registry.
fn shell_image() -> Result<Image> {
    let shell = PathBuf::from("/bin/sh");
    let image =
        Image::new("docker.io/library/busybox:1.37", "/bin/sh").file("bin/sh", &shell.canonicalize()?);
    image.libraries_of(&shell)
}
