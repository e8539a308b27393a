//! Identifies the initial data that a spec names. The identifier is marked on the claims of the restored ensemble. When
//! a manifest is applied to kept claims, the mark shows whether the manifest names the same data. Pure.

use kube::Resource;
use sha2::{Digest, Sha256};
use zke_api::{Bootstrap, Restore, StoredArchive, ZkBackup};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The identifier of the data, built from the spec. It contains no spaces if it names a ZkBackup.
    named: String,
    /// The uid of the ZkBackup, if the spec names one and it exists. Another ZkBackup of the same name has another
    /// archive.
    backup_uid: Option<String>,
    names_backup: bool,
}

impl Source {
    /// Reads the spec. `backup` is the ZkBackup that it names, if that exists.
    pub fn of(bootstrap: &Bootstrap, backup: Option<&ZkBackup>) -> Self {
        let restore = bootstrap.restore.as_ref().map(|restore| &restore.named);
        let file = restore.and_then(Restore::named_file);
        let reference = restore.and_then(|restore| restore.backup_ref.as_ref());
        let named = match (file, &bootstrap.import) {
            (Some(file), _) => return Self::of_file(&file),
            (None, Some(import)) => {
                let servers = import.persistent_volume_claims.iter();
                let mut claims: Vec<_> = servers.map(|server| server.claim_name.as_str()).collect();
                claims.sort_unstable();
                format!("zookeeper/{}", claims.join(","))
            }
            (None, None) if bootstrap.chart.is_some() => "chart".to_owned(),
            (None, None) => format!("zkb/{}", reference.map_or("", |reference| reference.name.as_str())),
        };
        Self {
            named,
            backup_uid: backup.and_then(|backup| backup.meta().uid.clone()),
            names_backup: reference.is_some(),
        }
    }

    pub fn of_file(file: &StoredArchive) -> Self {
        let sha256 = file.sha256.as_ref().map(|sha256| format!("@{sha256}")).unwrap_or_default();
        let named = match file.destination.claim() {
            Some(claim) => format!("pvc/{claim}/{}{sha256}", file.file()),
            None => format!("{file}{sha256}"),
        };
        Self { named, backup_uid: None, names_backup: false }
    }

    /// Adds the moment, if the spec names one.
    pub fn until(mut self, moment: Option<&str>) -> Self {
        self.named.extend(moment.map(|moment| format!("#{moment}")));
        self
    }

    /// Returns the mark for claims. `None` while it is not known, because the ZkBackup does not exist.
    pub fn mark(&self) -> Option<String> {
        match &self.backup_uid {
            _ if !self.names_backup => Some(self.named.clone()),
            uid => uid.as_ref().map(|uid| format!("{} {uid}", self.named)),
        }
    }

    /// Whether a claim with this mark holds the data that the spec asks for. If the ZkBackup no longer exists, only its
    /// name is compared.
    pub fn is_of(&self, mark: &str) -> bool {
        match self.mark() {
            Some(own) => own == mark,
            None => mark.split_once(' ').is_some_and(|(named, _)| named == self.named),
        }
    }

    /// Returns eight hex digits for the name of the Job that checks the archive. `pod` is the spec for its pod. The pod
    /// of a Job never changes, so a corrected spec gets another Job.
    pub fn digest(&self, pod: &str) -> String {
        let digest = Sha256::digest(self.mark().unwrap_or_else(|| self.named.clone()) + pod);
        hex::encode(&digest[..4])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(restore: &str, backup_uid: Option<&str>) -> Source {
        let backup = backup_uid.map(|uid| {
            let manifest = format!(
                "{{apiVersion: zkensemble.dev/v1alpha1, kind: ZkBackup, metadata: {{name: first, uid: {uid}}}, \
                 spec: {{ensembleRef: {{name: zk}}, destination: {{persistentVolumeClaim: {{claimName: v}}}}}}}}"
            );
            crate::tests::from_yaml::<ZkBackup>(&manifest).unwrap()
        });
        let bootstrap = format!("{{restore: {restore}}}");
        Source::of(&crate::tests::from_yaml(&bootstrap).unwrap(), backup.as_ref())
    }

    #[test]
    fn a_restore_source_is_recognized_even_after_its_backup_is_deleted() {
        let restored = from("{backupRef: {name: first}}", Some("u1"));
        let mark = restored.mark().unwrap();
        assert!(restored.is_of(&mark));
        assert!(from("{backupRef: {name: first}}", None).is_of(&mark));
    }

    #[test]
    fn an_import_is_recognized_by_its_claims() {
        let import = |claims: [&str; 2]| {
            let [one, other] = claims;
            let bootstrap = format!(
                "{{import: {{servers: 3, persistentVolumeClaims: [{{claimName: {one}}}, {{claimName: {other}}}]}}}}"
            );
            Source::of(&crate::tests::from_yaml(&bootstrap).unwrap(), None)
        };
        let mark = import(["data-old-0", "data-old-1"]).mark().unwrap();
        assert!(import(["data-old-1", "data-old-0"]).is_of(&mark));
        assert!(!import(["data-old-1", "data-old-2"]).is_of(&mark));
    }

    #[test]
    fn another_archive_is_another_restore() {
        let mark = from("{backupRef: {name: first}}", Some("u1")).mark().unwrap();
        let file = "{persistentVolumeClaim: {claimName: v, path: a b.zks}}";
        for other in [
            from("{backupRef: {name: first}}", Some("u2")),
            from("{backupRef: {name: firs}}", None),
            from("{backupRef: {name: second}}", None),
            from(file, None),
        ] {
            assert!(!other.is_of(&mark), "{other:?}");
        }
        let with_sum = format!(
            "{{persistentVolumeClaim: {{claimName: v, path: a b.zks, sha256: '{}'}}}}",
            "0".repeat(64)
        );
        assert!(from(file, None).is_of(&from(file, None).mark().unwrap()));
        assert!(!from(file, None).is_of(&from(&with_sum, None).mark().unwrap()));
        assert_ne!(from(file, None).digest(""), from(&with_sum, None).digest(""));
        assert_ne!(from(file, None).digest("a wrong version"), from(file, None).digest("the right one"));
    }
}
