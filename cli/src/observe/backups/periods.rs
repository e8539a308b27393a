//! The periods within which any moment can be restored: from the listing of a destination, or from the schedules.

use anyhow::Result;
use serde::Serialize;
use serde_json::Value;
use zke_api::ZkBackupSchedule;
use zke_backups::log::{Period, list_periods};
use zke_backups::{Listed, Moment, is_archive};

use crate::backups::address::Address;
use crate::backups::blocking;
use crate::backups::destination::Destination;
use crate::output::{PLAIN, cell, table};
use crate::reach::ConnectOptions;
use crate::reach::cluster::Cluster;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    from: String,
    until: String,
    from_zxid: Option<String>,
    until_zxid: Option<String>,
    ensemble: Option<String>,
    #[serde(rename = "ensembleID")]
    ensemble_id: String,
}

pub async fn at(place: &ConnectOptions, destination: &Destination, listing: Vec<Listed>) -> Result<Vec<Row>> {
    let location = match &destination.address {
        Address::Direct(location) if !is_archive(&location.to_string()) => location.clone(),
        _ => return Ok(Vec::new()),
    };
    let access = destination.bucket.without_encryption_secret().access(place, &location, None).await?;
    let row = |period: Period| Row {
        from: Moment::Time(period.from_ms).to_string(),
        until: Moment::Time(period.until_ms).to_string(),
        from_zxid: Some(period.from_zxid.to_string()),
        until_zxid: Some(period.until_zxid.to_string()),
        ensemble: period.ensemble,
        ensemble_id: period.ensemble_id.to_string(),
    };
    blocking(move || Ok(list_periods(&location, &access, &listing)?.into_iter().map(row).collect())).await
}

pub async fn of_schedules(place: &ConnectOptions, cluster: &Cluster) -> Result<Vec<Row>> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let mut rows = Vec::new();
    for schedule in cluster.list::<ZkBackupSchedule>("").await? {
        let ensemble = text(&schedule["spec"]["ensembleRef"]["name"]);
        let periods = schedule["status"]["log"]["periods"].as_array().into_iter().flatten();
        rows.extend(periods.filter(|_| place.ensemble.is_none() || place.ensemble == ensemble).map(
            |period| Row {
                from: cell(period["from"].as_str()),
                until: cell(period["until"].as_str()),
                from_zxid: None,
                until_zxid: None,
                ensemble: ensemble.clone(),
                ensemble_id: cell(period["ensembleID"].as_str()),
            },
        ));
    }
    Ok(rows)
}

pub fn text(rows: &[Row]) -> String {
    let cells = |row: &Row| {
        let [first, last, ensemble] =
            [&row.from_zxid, &row.until_zxid, &row.ensemble].map(|text| cell(text.as_ref()));
        (PLAIN, [row.from.clone(), row.until.clone(), first, last, ensemble, row.ensemble_id.clone()])
    };
    table(
        ["RESTORABLE FROM", "UNTIL", "FROM ZXID", "UNTIL ZXID", "ENSEMBLE", "ENSEMBLE ID"],
        rows.iter().map(cells),
    )
}
