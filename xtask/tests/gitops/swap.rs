//! Commits replace a running ZooKeeper under Argo CD and move it to the operator, while a Java client checks its writes.
//!
//! The charts, the images and `zke` are those of a packed release.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::chart_move::ChartMove;
use zke_e2e::ensemble::READY_LIMIT;
use zke_e2e::old_servers::OldChart;
use zke_e2e::rules::LABEL;
use zke_e2e::scenario::Scenario;
use zke_e2e::swap_client::SwapClient;
use zke_kit::wait::wait_for;

use crate::gitops::argo_cd::ARGO_CD;
use crate::gitops::site::{GIT, Site};
use crate::gitops::{Health, Story};

const NAME: &str = "shop-zookeeper";
const CHECK: &str = "echo 'ensemble: {moveToOperator: check}' >move.yaml";
const MOVE: &str = "echo '{ensemble: {moveToOperator: move}, backup: {enabled: true}}' >move.yaml";
/// A schedule that is created twice in one minute cannot name its immediate backup.
const RETURN: &str = "git revert --no-commit HEAD
    echo '{ensemble: {moveToOperator: move}, backup: {enabled: true, spec: {immediate: false}}}' >move.yaml";
const NO_MOVE: &str = "echo '{}' >move.yaml";

/// The Application with the release `shop`, and a client that keeps writing to it.
struct Release<'a> {
    story: &'a Story<'a>,
    scenario: &'a Scenario,
    client: SwapClient<'a>,
    /// The commit of ZooKeeper's chart.
    first: String,
}

#[test]
#[ignore = "starts and ends the local cluster: cargo xtask test --only git-ops"]
fn argo_cd_swaps_and_moves_three_servers_and_a_late_revert_loses_nothing() -> Result<()> {
    after_swap(3, |release| {
        let moving = release.check_and_move()?;
        let zookeeper = format!("git rm -rq chart; git checkout {} -- chart move.yaml", release.first);
        [CHECK, NO_MOVE, &zookeeper].into_iter().try_for_each(|revert| release.revert_late(&moving, revert))
    })
}

#[test]
#[ignore = "starts and ends the local cluster: cargo xtask test --only git-ops"]
fn argo_cd_swaps_one_server_and_moves_it_at_the_second_attempt() -> Result<()> {
    after_swap(1, |release| {
        release.skip_the_check()?;
        release.give_up()?;
        release.check_and_move().map(drop)
    })
}

fn after_swap(servers: usize, test: impl FnOnce(&mut Release<'_>) -> Result<()>) -> Result<()> {
    crate::empty_cluster::with(|empty| {
        let mut site = Site::new(empty)?;
        (ARGO_CD.start)(&mut site)?;
        let (story, scenario) = (Story { site, controller: &ARGO_CD }, Scenario::visit("zookeeper")?);
        let state =
            "k get pods,pvc; k get events; k describe zke; kubectl -n argocd get applications -o yaml";
        swap(&story, &scenario, servers)
            .and_then(|mut release| test(&mut release))
            .with_context(|| story.site.run(state).unwrap_or_default())
    })
}

/// Installs the operator and ZooKeeper, and swaps as in docs/tasks/swap.md.
fn swap<'a>(story: &'a Story<'a>, scenario: &'a Scenario, servers: usize) -> Result<Release<'a>> {
    let (site, empty) = (&story.site, story.site.empty);
    let (old, labels) = (OldChart::prepare(&empty.checkout, &empty.cluster)?, json!({LABEL.0: LABEL.1}));
    let values = json!({
        "java": old.java(), "replicaCount": servers, "commonLabels": labels, "persistence": {"labels": labels},
        "resourcesPreset": "micro", "ensemble": {"dropIn": true}, "global": {"imageRegistry": empty.registry},
    });
    let first = site.commit(&format!("cp -r '{}' chart; {NO_MOVE}", old.folder.display()))?;
    site.run(&format!(
        "kubectl --namespace argocd patch configmap argocd-cm --patch-file argocd-cm.yaml
        kubectl create --filename argocd/operator.yaml
        echo '{}' | kubectl create --filename -",
        application(&values)
    ))?;
    story.wait("ZooKeeper", &first, Health::Good)?;
    let mut client = SwapClient::start(scenario, &old, NAME, &values)?;
    client.expect_writes("the start")?;

    let packed = concat!(r#""$RELEASE"/zke-"#, env!("CARGO_PKG_VERSION"), ".tgz");
    story.sync("swap", &format!("rm -r chart; tar --extract --file {packed}; mv zke chart"))?;
    let containers =
        "k get pods -l app.kubernetes.io/component=zookeeper -o jsonpath={..spec.containers[*].name}";
    story.check(containers, &vec!["zkd"; servers].join(" "))?;
    client.expect_writes("the swap")?;
    (ARGO_CD.expect_no_drift)(site)?;
    Ok(Release { story, scenario, client, first })
}

fn application(values: &Value) -> Value {
    let helm = json!({"releaseName": "shop", "valuesObject": values, "valueFiles": ["/move.yaml"]});
    // By default, the retries of a failed sync would delay the next commit by minutes.
    let retry = json!({"limit": 1, "backoff": {"duration": "1s"}});
    json!({
        "apiVersion": "argoproj.io/v1alpha1", "kind": "Application", "metadata": {"name": "zookeeper", "namespace": "argocd"},
        "spec": {
            "project": "default", "syncPolicy": {"automated": {"prune": true, "selfHeal": true}, "retry": retry},
            "destination": {"server": "https://kubernetes.default.svc", "namespace": "zookeeper"},
            "source": {"repoURL": format!("http://{GIT}/platform.git"), "path": "chart", "helm": helm},
        },
    })
}

impl<'a> Release<'a> {
    fn check_and_move(&mut self) -> Result<ChartMove<'a>> {
        let moving = ChartMove::before(self.scenario, NAME)?;
        self.story.sync("check", CHECK)?;
        moving.expect_checked()?;
        (ARGO_CD.expect_no_drift)(&self.story.site)?;
        self.story.sync("move", MOVE)?;
        moving.expect_moved()?;
        self.client.expect_same_session("the move")?;
        moving.expect_scheduled_backup()?;
        (ARGO_CD.expect_no_drift)(&self.story.site)?;
        Ok(moving)
    }

    /// Expects that a commit with `move` stops no member that was not checked.
    fn skip_the_check(&mut self) -> Result<()> {
        let moving = ChartMove::before(self.scenario, NAME)?;
        self.story.site.commit("echo 'ensemble: {moveToOperator: move}' >move.yaml")?;
        let refusal = moving.ensemble.wait_for_reason("Stalled", "MoveRefused")?;
        ensure!(refusal.contains("moveToOperator set to check"), "{refusal}");
        self.client.expect_same_session("a move without a check")?;
        moving.expect_old_members()
    }

    /// Gives a move up before its first seal, as docs/reference/move-to-operator.md says.
    fn give_up(&mut self) -> Result<()> {
        let (moving, site) = (ChartMove::before(self.scenario, NAME)?, &self.story.site);
        let patch = |patch: &str| {
            site.run(&format!("kubectl -n argocd patch application zookeeper --type=merge -p '{patch}'"))
        };
        let automate =
            |value: Value| patch(&json!({"spec": {"syncPolicy": {"automated": value}}}).to_string());
        self.story.sync("check", CHECK)?;
        moving.before_the_seal(
            || site.commit(MOVE).map(drop),
            || {
                self.client.expect_no_writes("before the seal")?;
                automate(Value::Null)?;
                site.run(&format!(
                    "k delete zke {NAME} --cascade=foreground
                    k wait --for=delete statefulset,service --selector zkensemble.dev/name={NAME} --timeout=5m"
                ))
                .map(drop)
            },
        )?;
        site.commit(NO_MOVE)?;
        patch(r#"{"operation": {"sync": {"prune": true}}}"#)?;
        self.client.expect_writes("a revert before the seal")?;
        automate(json!({"prune": true, "selfHeal": true}))?;
        // The claim for backups is never pruned, so the Application would stay out of sync.
        site.run(&format!("k delete pvc {NAME}-backups"))?;
        moving.expect_addresses()
    }

    /// Expects that neither a revert after the seal nor the return disturbs the members or the client.
    fn revert_late(&mut self, moving: &ChartMove<'_>, commands: &str) -> Result<()> {
        let members = moving.members()?;
        self.attempt(commands)?;
        self.client.expect_same_session("a revert after the seal")?;
        // New connections show where the Services lead now.
        for address in moving.addresses.values().filter_map(Value::as_str) {
            self.story.site.run(&format!("zke --hosts {address}:2181 set /held changed"))?;
        }
        self.story.sync("return", RETURN)?;
        self.client.expect_same_session("the return")?;
        ensure!(moving.members()? == members, "a member has restarted");
        moving.expect_moved()?;
        (ARGO_CD.expect_no_drift)(&self.story.site)
    }

    /// Commits a change, and waits until its sync has succeeded or failed.
    fn attempt(&self, commands: &str) -> Result<()> {
        let revision = self.story.site.commit(commands)?;
        wait_for("the end of the sync", READY_LIMIT, || {
            let application = self.scenario.kubectl.json("get application zookeeper --namespace argocd")?;
            let sync = &application["status"]["operationState"];
            ensure!(
                sync["syncResult"]["revision"] == revision
                    && sync["finishedAt"].is_string()
                    && sync["phase"] != "Running",
                "{sync:#}"
            );
            println!("{commands}: {} {}", sync["phase"], sync["message"]);
            Ok(Some(()))
        })
    }
}
