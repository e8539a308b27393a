//! Installs `charts/zke` with values files that were written for Bitnami's chart.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::document::typed;
use zke_e2e::ensemble::Ensemble;
use zke_e2e::rules::Rules;
use zke_e2e::scenario::{Scenario, python_pod_spec};

use crate::pods::wait_for_answer;

/// An application that knows only the names and the Secret of Bitnami's chart.
const APPLICATION: &str = "
import os, socket, ssl, urllib.request
from kazoo.client import KazooClient
from kazoo.security import make_acl

def connect(hosts, **options):
    client = KazooClient(hosts, timeout=30, **options)
    client.start(90)
    return client

connect('clickhouse-zookeeper:2181').create('/large', bytes(2 << 20))
headless = 'clickhouse-zookeeper-headless.bitnami.svc.cluster.local:2181'
for hosts in [headless] + [f'clickhouse-zookeeper-{number}.{headless}' for number in range(3)]:
    client = connect(hosts)
    client.sync('/')
    assert client.exists('/large').dataLength == 2 << 20
assert b'znode_count' in urllib.request.urlopen('http://clickhouse-zookeeper-metrics:9141/metrics').read()
connect('kafka-zookeeper:2182').create('/brokers')

client = connect('logscale-zookeeper:2181', auth_data=[('digest', 'logs:' + os.environ['PASSWORD'])])
client.get(client.create('/own', acl=[make_acl('sasl', 'logs', all=True)]))
plain = socket.create_connection(('logscale-zookeeper', 3181))
secure = ssl.create_default_context(cadata=os.environ['CA']).wrap_socket(plain, server_hostname='logscale-zookeeper')
secure.sendall(b'ruok')
assert secure.recv(4) == b'imok'";

/// Test cases: an argument of `--set`, a path in the spec, and the expected value there.
const TRANSLATIONS: [(&str, &str, &str); 28] = [
    ("replicaCount=2", "/replicas", "3"),
    ("replicaCount=0", "/hibernate", "true"),
    (
        r"commonLabels.team=a,commonLabels.app\.kubernetes\.io/name=b",
        "/inheritedMetadata",
        r#"{"labels":{"team":"a"}}"#,
    ),
    ("podAnnotations.inject=false", "/podTemplate/metadata/annotations/inject", r#""false""#),
    ("podLabels.build=20250101", "/podTemplate/metadata/labels/build", r#""20250101""#),
    ("global.imageRegistry=r.example", "/image/repository", r#""r.example/zkensemble/zkd""#),
    ("global.imageRegistry=docker.io", "/image/repository", "null"),
    ("persistence.storageClass=-", "/storage/storageClassName", r#""""#),
    ("persistence.selector.matchLabels.disk=ssd", "/storage/selector/matchLabels/disk", r#""ssd""#),
    ("image.tag=nightly", "/image/tag", r#""nightly""#),
    ("image.tag=20270115", "/image/tag", r#""20270115""#),
    ("auth.client.enabled=true,auth.client.serverUsers=a", "/auth/requireAuthentication", "true"),
    (
        "auth.client.enabled=true,auth.client.serverUsers=a,ensemble.spec.bootstrap.import.servers=1",
        "/auth/requireAuthentication",
        "null",
    ),
    (
        "extraEnvVars[0].name=ZOO_CFG_jute_maxbuffer,extraEnvVars[0].value=9",
        "/server/extraConfig/jute.maxbuffer",
        r#""9""#,
    ),
    (
        "tls.client.enabled=true,extraEnvVars[0].name=ZOO_TLS_CLIENT_AUTH,extraEnvVars[0].value=need",
        "/auth/requireClientCert",
        "true",
    ),
    ("configuration=tickTime: 3000", "/server/tickTime", r#""3000ms""#),
    ("maxClientCnxns=1000000", "/server/limits/maxClientConnections", "100000"),
    (
        "metrics.enabled=true,metrics.serviceMonitor.enabled=true,metrics.serviceMonitor.interval=2m",
        "/monitoring/podMonitor/interval",
        "null",
    ),
    ("persistence.enabled=false", "/storage/retention/whenDeleted", r#""Delete""#),
    ("podAntiAffinityPreset=hard", "/scheduling/antiAffinity", r#""Required""#),
    (
        "affinity.a.app\\.kubernetes\\.io/name=zookeeper",
        "/podTemplate/spec/affinity/a/app.kubernetes.io~1name",
        r#""zkd""#,
    ),
    ("configuration=enforce.auth.enabled=true", "/auth/requireAuthentication", "true"),
    ("configuration=sessionRequireClientSASLAuth=Yes", "/auth/requireAuthentication", "true"),
    ("tls.client.enabled=true,tls.client.auth=need", "/auth/requireClientCert", "true"),
    (
        "networkPolicy.allowExternal=false",
        "/networkPolicy/clientFrom/0/podSelector/matchLabels/zookeeper-client",
        r#""true""#,
    ),
    (
        "networkPolicy.allowExternal=false",
        "/networkPolicy/metricsFrom/0/podSelector/matchLabels/zookeeper-client",
        r#""true""#,
    ),
    (
        "podSecurityContext.fsGroup=1001,global.compatibility.openshift.adaptSecurityContext=force",
        "/podTemplate/spec/securityContext",
        "null",
    ),
    ("ensemble.spec.server.limits.maxClientConnections=0", "/server/limits/maxClientConnections", "0"),
];

/// Returns the command that installs or upgrades the release `shop`.
fn install_or_upgrade(scenario: &Scenario, flags: &str) -> String {
    let (namespace, values) = (&scenario.namespace, scenario.chart_values());
    format!("helm upgrade --install --namespace {namespace} shop charts/zke {values} {flags}")
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn applications_of_bitnamis_chart_connect_unchanged() -> Result<()> {
    let scenario = Scenario::under("bitnami", Rules::for_ensembles(&[3, 1, 1]))?;
    let install = |arguments: &str| {
        typed(&scenario, &format!("helm install --namespace bitnami {arguments} charts/zke"))
    };
    let releases = [("clickhouse", "heapSize"), ("kafka", "image"), ("logscale", "auth.client.createSecret")];
    for (release, ignored) in releases {
        let notes = install(&format!(
            "--values e2e/tests/pods/values/{release}.yaml {release} {}",
            scenario.chart_values()
        ))?;
        ensure!(notes.contains(&format!("WARNING: {ignored} is ignored")), "{notes}");
    }
    let notes = install("--dry-run=server defaults")?;
    ensure!(!notes.contains("WARNING"), "{notes}");
    for value in [
        "service.disableBaseClientPort=true,ensemble.spec.tls.client.mode=Optional",
        "auth.client.serverUsers=a",
        "podAntiAffinityPreset=required",
    ] {
        let notes = install(&format!("--dry-run=server --set {value} ineffective"))?;
        ensure!(notes.contains("ignored") && notes.contains(":2181"), "{notes}");
    }
    let said =
        format!("{:?}", install("--dry-run=server --set configuration=enforce.auth.enabled=on mistyped"));
    ensure!(said.contains("write true or false"), "{said}");
    for (value, place, expected) in TRANSLATIONS {
        let command =
            format!("helm template zookeeper charts/zke --show-only templates/ensemble.yaml --set '{value}'");
        let object: Value = serde_saphyr::from_str(&typed(&scenario, &command)?)?;
        assert_eq!(json!(object["spec"].pointer(place)).to_string(), expected, "{value}");
    }
    scenario.apply(&json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data-old-zookeeper-0"},
        "spec": {"storageClassName": "", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    }))?;
    for (arguments, refusal) in [
        ("old", "data-old-zookeeper-0 contains data"),
        ("--set ensemble.name=new old", "data-old-zookeeper-0 contains data"),
        ("--set 'extraVolumes[0].name=tls' new", "already have a volume named tls"),
        ("--set 'extraVolumeMounts[0].name=empty-dir' new", "mounts the volume empty-dir"),
        ("--set auth.client.enabled=true new", "set clientUser or serverUsers"),
        ("--set auth.client.enabled=true,auth.client.serverUsers=super new", "reserved name super"),
        ("--set tls.client.enabled=true,tls.client.auth=required new", "none, want or need"),
    ] {
        let said = format!("{:?}", install(arguments));
        ensure!(said.contains(refusal), "{said}");
    }

    let ensembles =
        releases.map(|(release, _)| Ensemble::existing(&scenario, &format!("{release}-zookeeper")));
    ensembles.iter().try_for_each(Ensemble::wait_until_ready)?;
    for (namespace, release) in [("bitnami", "kafka"), ("zke-system", "zke-operator")] {
        let said = typed(&scenario, &format!("helm test --namespace {namespace} {release}"))?;
        let pods = scenario.kubectl.run(&format!("get pods --namespace {namespace} --output name"))?;
        ensure!(said.contains("Succeeded") && !pods.contains("-test"), "{said}{pods}");
    }
    let upgrade = |values: &str| {
        let helm = "helm upgrade --namespace bitnami --dry-run=server --reuse-values";
        typed(&scenario, &format!("{helm} --set {values} kafka charts/zke"))
    };
    for value in ["fullnameOverride=other", "nameOverride=other"] {
        let said = format!("{:?}", upgrade(value));
        ensure!(said.contains("kafka-zookeeper would be replaced"), "{said}");
        upgrade(&format!("{value},ensemble.name=kafka-zookeeper"))?;
    }
    let rename =
        |bootstrap: &str| upgrade(&format!("ensemble.name=other,ensemble.spec.bootstrap.{bootstrap}"));
    let said = format!("{:?}", rename("import.servers=1"));
    ensure!(said.contains("kafka-zookeeper would be replaced"), "{said}");
    let said = format!("{:?}", rename("restore.latest.ifNone=StartEmpty"));
    ensure!(said.contains("data that the new ensemble would not have"), "{said}");
    let said = format!("{:?}", rename("restore.backupRef.name=mistyped"));
    ensure!(said.contains("the ZkBackup mistyped does not exist"), "{said}");
    let restore = "restore.persistentVolumeClaim.claimName=vault,ensemble.spec.bootstrap.restore.persistentVolumeClaim.path=a";
    let said = format!("{:?}", rename(restore));
    ensure!(said.contains("zke/kafka-zookeeper service/kafka-zookeeper-headless"), "{said}");
    wait_for_answer(&ensembles[0].member_addresses()?, "conf", "maxClientCnxns=0")?;
    let mut application = python_pod_spec(&["-c", APPLICATION]);
    application["containers"][0]["env"] = json!([
        {"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "logscale-zookeeper-client-auth", "key": "client-password"}}},
        {"name": "CA", "valueFrom": {"configMapKeyRef": {"name": "logscale-zookeeper-trust", "key": "ca.crt"}}},
    ]);
    scenario.run_pod("application", application).map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_chart_takes_options_for_security_only_where_zookeeper_reads_them() -> Result<()> {
    let scenario = Scenario::open("chart-options")?;
    let variable =
        |name: &str, value: &str| format!("extraEnvVars[0].name={name},extraEnvVars[0].value={value}");
    let tls = "tls.client.enabled=true,tls.client.auth=need";
    let sasl = "-Dzookeeper.sessionRequireClientSASLAuth";
    let required = format!("{sasl}=true");
    let skip = "-Dzookeeper.skipACL=yes";
    // The values, a field of `spec.auth`, its expected value, and whether a warning says that something is ignored.
    for (values, field, expected, warns) in [
        (format!("{tls},jvmFlags=-Dssl.clientAuth=none"), "requireClientCert", "true", true),
        (format!("{tls},jvmFlags=-Dzookeeper.ssl.clientAuth=none"), "requireClientCert", "true", true),
        (format!("{tls},configuration=zookeeper.ssl.clientAuth=none"), "requireClientCert", "true", true),
        (variable("JAVA_TOOL_OPTIONS", &required), "requireAuthentication", "true", false),
        (variable("JDK_JAVA_OPTIONS", &required), "requireAuthentication", "true", false),
        (variable("JDK_JAVA_OPTIONS", "@options"), "requireAuthentication", "null", true),
        (variable("KAFKA_OPTS", &required), "requireAuthentication", "null", true),
        (
            format!("jvmFlags={sasl}=false,{}", variable("_JAVA_OPTIONS", &required)),
            "requireAuthentication",
            "true",
            false,
        ),
        (
            format!("jvmFlags={sasl}=false,{}", variable("ZOO_CFG_sessionRequireClientSASLAuth", "true")),
            "requireAuthentication",
            "true",
            true,
        ),
        (
            format!("jvmFlags={required} -DsessionRequireClientSASLAuth=false"),
            "requireAuthentication",
            "true",
            true,
        ),
        (variable("CLIENT_JVMFLAGS", skip), "enforceAcl", "null", true),
        (variable("SERVER_JVMFLAGS", skip), "enforceAcl", "false", false),
        ("configuration=zookeeper.skipACL=yes".to_owned(), "enforceAcl", "null", true),
        ("configuration=skipACL=yes".to_owned(), "enforceAcl", "false", false),
        ("jvmFlags=skipACL=yes".to_owned(), "enforceAcl", "null", true),
        ("jvmFlags=-DskipACL=yes".to_owned(), "enforceAcl", "null", true),
    ] {
        let command =
            format!("helm template shop charts/zke --show-only templates/ensemble.yaml --set '{values}'");
        let object: Value = serde_saphyr::from_str(&typed(&scenario, &command)?)?;
        assert_eq!(object["spec"]["auth"][field].to_string(), expected, "{values}");
        assert_eq!(object["metadata"].to_string().contains("is ignored"), warns, "{values}");
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn passwords_of_the_chart_stay_with_their_users() -> Result<()> {
    let scenario = Scenario::open("chart-users")?;
    let upgrade = |users: &str, client: &str| -> Result<(Value, Value)> {
        let helm = install_or_upgrade(&scenario, "--set replicaCount=0");
        let auth = format!("auth.client.enabled=true,auth.client.serverUsers={users},auth.client.{client}");
        typed(&scenario, &format!("{helm} --set '{auth}'"))?;
        let of_members = scenario.json("get secret shop-zookeeper-passwords")?;
        let of_clients = scenario.json("get secret shop-zookeeper-client-auth")?;
        Ok((of_members["data"].clone(), of_clients["data"]["client-password"].clone()))
    };
    let (first, of_client) = upgrade("a;b", "clientUser=a")?;
    assert_eq!(of_client, first["a"]);

    let (second, of_client) = upgrade("b;c;d", "clientUser=b")?;
    assert_eq!(second["b"], first["b"]);
    assert_eq!(of_client, first["b"]);
    ensure!(second["a"].is_null() && second["c"] != first["a"] && second["c"] != first["b"], "{second}");

    let (third, of_client) = upgrade("b;c;d", "clientUser=b,auth.client.clientPassword=new")?;
    // "new" in Base64.
    assert_eq!(of_client, "bmV3");
    assert_eq!(third, json!({"b": "bmV3", "c": second["c"], "d": second["d"]}));

    let own = "clientUser=b,auth.client.existingSecret=shop-zookeeper-client-auth";
    let said = format!("{:?}", upgrade("b;c;d", own));
    ensure!(said.contains("Helm would delete it"), "{said}");
    let keep = "annotate secret shop-zookeeper-client-auth helm.sh/resource-policy=keep";
    typed(&scenario, &format!("kubectl --namespace chart-users {keep}"))?;
    assert_eq!(upgrade("b;c;d", own)?, (third, of_client));
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_refused_upgrade_of_the_chart_does_not_change_which_ensemble_is_protected() -> Result<()> {
    let scenario = Scenario::open("chart-refused")?;
    let upgrade = |values: &str| {
        let helm = install_or_upgrade(&scenario, "--set replicaCount=0");
        typed(&scenario, &format!("{helm} --set {values}"))
    };
    upgrade("ensemble.name=a")?;
    // Helm changes the selector of the Service before the API server refuses the ZkEnsemble.
    let archive = "ensemble.spec.bootstrap.restore.persistentVolumeClaim";
    let mistyped =
        format!("ensemble.name=b,{archive}.claimName=vault,{archive}.path=a,resources.limits.memory=512m");
    let said = format!("{:?}", upgrade(&mistyped));
    ensure!(said.contains("write 512Mi"), "{said}");
    let said = format!("{:?}", upgrade("ensemble.name=b"));
    ensure!(said.contains("Set ensemble.name to a"), "{said}");
    upgrade("ensemble.name=a").map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_change_of_the_namespace_override_is_refused() -> Result<()> {
    let (home, away) = (Scenario::open("chart-home")?, Scenario::open("chart-away")?);
    for mode in ["useOperator=true", "useOperator=false"] {
        let upgrade = |namespace: &str| {
            let values = format!("--set replicaCount=0,ensemble.{mode},namespaceOverride={namespace}");
            typed(&home, &install_or_upgrade(&home, &values))
        };
        for (first, others) in [(&home, [&*away.namespace, "third"]), (&away, ["", "third"])] {
            upgrade(&first.namespace)?;
            for other in others {
                let said = format!("{:?}", upgrade(other));
                ensure!(said.contains(&format!("Set namespaceOverride to {}", first.namespace)), "{said}");
            }
            upgrade(&first.namespace)?;
            typed(&home, &format!("helm uninstall --namespace {} shop --wait", home.namespace))?;
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_replica_count_of_zero_keeps_the_number_of_members() -> Result<()> {
    let scenario = Scenario::open("chart-zero")?;
    let helm = install_or_upgrade(&scenario, "");
    let warning = "WARNING: replicaCount is 0";
    let notes = typed(&scenario, &format!("{helm} --dry-run=server --set replicaCount=0"))?;
    ensure!(notes.contains(warning), "{notes}");
    for count in [3, 0] {
        let notes =
            typed(&scenario, &format!("{helm} --set ensemble.spec.suspend=true,replicaCount={count}"))?;
        ensure!(!notes.contains(warning), "{notes}");
        assert_eq!(scenario.json("get zke shop-zookeeper")?["spec"]["replicas"], 3, "{count}");
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_upgrade_without_the_earlier_values_is_refused() -> Result<()> {
    let scenario = Scenario::open("chart-values")?;
    let helm = install_or_upgrade(&scenario, "--set ensemble.spec.suspend=true");
    typed(&scenario, &format!("{helm} --set replicaCount=3"))?;
    let said = format!("{:?}", typed(&scenario, &helm));
    ensure!(said.contains("has 3 members"), "{said}");
    for arguments in ["--reuse-values", "--set ensemble.spec.replicas=3", "--set replicaCount=1"] {
        typed(&scenario, &format!("{helm} --dry-run=server {arguments}"))?;
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_chart_warns_if_it_cannot_keep_generated_passwords() -> Result<()> {
    let scenario = Scenario::open("chart-render")?;
    let warns = |arguments: &str| {
        let helm = "helm template --namespace chart-render shop charts/zke";
        let auth = "--set auth.client.enabled=true,auth.client.clientUser=a";
        let objects = typed(&scenario, &format!("{helm} {auth} {arguments}"));
        objects.map(|objects| objects.contains("generated passwords change"))
    };
    assert!(warns("")?);
    assert!(!warns("--set auth.client.clientPassword=secret")?);
    assert!(!warns("--dry-run=server")?);
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_chart_takes_durations_with_and_without_a_unit() -> Result<()> {
    let scenario = Scenario::open("chart-durations")?;
    for (value, field) in [
        ("tickTime=3000", "tickTime: 3000ms\n"),
        ("tickTime=3s", "tickTime: 3s\n"),
        ("maxSessionTimeout=1m", "maxTimeout: 1m\n"),
    ] {
        let objects = typed(&scenario, &format!("helm template shop charts/zke --set {value}"))?;
        assert!(objects.contains(field), "{objects}");
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn both_forms_of_the_chart_take_the_limits_for_stalls() -> Result<()> {
    let scenario = Scenario::open("chart-stalls")?;
    for (values, text, is_present) in [
        ("syncLimit=8", "syncLimit: \"8\"", true),
        ("syncLimit=5", "syncLimit", false),
        ("syncLimit=-1", "syncLimit: ", false),
        ("jvmFlags=-Dzookeeper.fsync.warningthresholdms=50", "fsync.warningthresholdms: \"50\"", true),
        ("ensemble.useOperator=false,syncLimit=30", "ZKD_SYNCLIMIT", true),
        ("ensemble.useOperator=false,syncLimit=30", "failureThreshold: 7\n", true),
    ] {
        let objects = typed(&scenario, &format!("helm template shop charts/zke --set {values}"))?;
        assert_eq!(objects.contains(text), is_present, "{values}: {objects}");
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_chart_warns_only_of_values_that_need_action() -> Result<()> {
    let scenario = Scenario::open("chart-warnings")?;
    for (values, warns) in [
        ("initLimit=10,livenessProbe.periodSeconds=5,autopurge.purgeInterval=1,minServerId=1", false),
        ("backup.enabled=true,backup.spec.timeZone=UTC,backup.destination.s3.bucket=vault", false),
        ("backup.enabled=true,backup.log.enabled=true", false),
        ("backup.enabled=true,backup.keep=3", true),
        ("minServerId=4", true),
        ("auth.client.existingSecret=users", true),
        ("tls.client.existingSecret=keys", true),
        ("resourcesPreset=micro", true),
    ] {
        let objects = typed(&scenario, &format!("helm template shop charts/zke --set {values}"))?;
        assert_eq!(objects.contains("chart-warnings"), warns, "{values}");
        assert_eq!(objects.contains("  log: {}"), values.contains("backup.log"), "{values}");
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_first_backup_of_the_chart_ends_helms_wait_and_survives_the_release() -> Result<()> {
    let scenario = Scenario::under("chart-backup", Rules::for_ensembles(&[1]))?;
    let run = |program: &str, words: &str| typed(&scenario, &format!("{program} -n chart-backup {words}"));
    let install = format!(
        "install shop charts/zke {} --set backup.enabled=true,persistence.enabled=false",
        scenario.chart_values()
    );
    run("helm", &format!("{install} --wait"))?;
    run("kubectl", "wait --for=condition=Ready zkb --all --timeout=3m")?;
    run("helm", "uninstall shop --wait --cascade foreground")?;

    let claim = scenario.json("get pvc shop-zookeeper-backups")?;
    ensure!(claim["metadata"]["deletionTimestamp"].is_null(), "{claim}");
    run("helm", &install)?;
    let ensemble = Ensemble::existing(&scenario, "shop-zookeeper");
    let message = ensemble.wait_for_reason("Stalled", "EmptyStartRefused")?;
    typed(&scenario, message.split('`').nth(1).context("find the patch")?)?;
    ensemble.wait_until_ready()?;
    assert_eq!(scenario.json("get zke shop-zookeeper")?["status"]["origin"]["source"], "Backup");
    Ok(())
}
