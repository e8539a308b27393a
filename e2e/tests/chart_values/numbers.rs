//! A number that the chart cannot read causes a warning, and renders what it has always rendered.

use anyhow::{Result, ensure};

use super::{render, warnings};

const MODES: [&str; 2] =
    ["ensemble.dropIn=true,resourcesPreset=none,serviceAccount.name=default", "ensemble.dropIn=false"];

#[test]
#[ignore = "needs Helm: cargo xtask test --only clients"]
fn a_number_that_cannot_be_read_is_named_with_the_value_in_effect() -> Result<()> {
    // A value, the value in effect, and a valid value that renders the same.
    for (value, in_effect, same) in [
        (r#"maxClientCnxns="1,000""#, "0, which means no limit", Some("maxClientCnxns=0")),
        (r#"maxClientCnxns="060""#, "48", Some("maxClientCnxns=48")),
        ("maxClientCnxns=1.5", "1", Some("maxClientCnxns=1")),
        ("maxClientCnxns=1000000", "100000", Some("maxClientCnxns=100000")),
        (r#"configuration="maxClientCnxns=1k""#, "0, which", Some("maxClientCnxns=0")),
        (
            r#"extraEnvVars=[{"name":"ZOO_MAX_CLIENT_CNXNS","value":"500 "}]"#,
            "0, which",
            Some("maxClientCnxns=0"),
        ),
        (r#"maxSessionTimeout="long""#, "20 ticks", Some("maxSessionTimeout=-1")),
        ("tickTime=2.5", "2ms", Some("tickTime=2")),
        (r#"syncLimit="ten""#, "5", Some("syncLimit=5")),
        ("snapCount=100.5", "100", Some("snapCount=100")),
        (r#"replicaCount="08""#, "0", None),
        (r#"jvmFlags="-Djute.maxbuffer=4M""#, "\"4M\"", None),
        (r#"service.ports.client="2,181""#, "\"2,181\"", None),
        (r#"persistence.dataLogDir.size="8GB""#, "\"8GB\"", None),
        (r#"fourlwCommandsWhitelist="srvr, mntr ruok""#, "srvr.", Some(r#"fourlwCommandsWhitelist="srvr""#)),
    ] {
        for mode in MODES {
            // `--set` has priority over `--set-json`.
            let with = |value: &str| match value.strip_prefix("replicaCount=") {
                Some(count) => {
                    render(&["--set", mode, "--set", &format!("replicaCount={}", count.trim_matches('"'))])
                }
                None => render(&["--set", mode, "--set-json", value]),
            };
            let rendered = with(value)?;
            let said = warnings(&rendered)?;
            ensure!(
                said.iter().any(|line| line.contains(&format!("in effect is {in_effect}"))),
                "{value}: {said:?}"
            );
            if let Some(same) = same {
                let valid = with(same)?;
                ensure!(warnings(&valid)?.is_empty(), "{same}");
                ensure!(specs(&rendered) == specs(&valid), "{value} renders other objects than {same}");
            }
        }
    }
    let said = warnings(&render(&["--set", &format!("{},revisionHistoryLimit=ten", MODES[0])])?)?;
    ensure!(said.concat().ends_with("in effect is 0."), "{said:?}");
    Ok(())
}

fn specs(rendered: &str) -> Vec<&str> {
    rendered.split("\n---").filter_map(|object| Some(object.split_once("\nspec:")?.1)).collect()
}
