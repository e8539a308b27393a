//! Takes the image of an ensemble from a container or from a backup. Pure.

use zke_api::version::{is_too_old, numbers};
use zke_api::{DefaultImage, Image, RestoredImage, ZkBackup};

/// Follows the version in the tag of the server image that has Kerberos.
pub const KERBEROS_SUFFIX: &str = "-kerberos";

/// Makes `image` name the image of a container. A tag that stands for the version is returned instead of set.
pub fn adopt<'a>(image: &mut Image, reference: &'a str) -> Option<&'a str> {
    let (name, digest) =
        reference.split_once('@').map_or((reference, None), |(name, digest)| (name, Some(digest)));
    let (repository, tag) = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((name, ""));
    image.repository = Some(repository.to_owned());
    image.digest = digest.map(str::to_owned);
    let is_version = image.tag.as_deref() != Some(tag)
        && numbers(tag).len() == 3
        && tag.split('-').next().is_some_and(|start| start.matches('.').count() >= 2)
        && !tag.contains('_');
    if digest.is_none() {
        image.tag = (!is_version && !tag.is_empty()).then(|| tag.to_owned());
    }
    is_version.then_some(tag.trim_end_matches(KERBEROS_SUFFIX))
}

/// Returns the image that made a backup, with the operator's version in place of one that is too old. `None` if the
/// default image can replace it.
pub fn of_backup(backup: &ZkBackup, default: &DefaultImage) -> Option<RestoredImage> {
    let status = backup.status.as_ref()?;
    let artifact = status.artifact.as_ref()?;
    let mut image = backup.recorded_spec().map(|record| record.spec.image).unwrap_or_default();
    let mut version =
        adopt(&mut image, status.image.as_ref()?).unwrap_or(&artifact.server_version).to_owned();
    if is_too_old(&version) {
        (image.tag, image.digest, version) = (None, None, env!("CARGO_PKG_VERSION").to_owned());
    }
    let is_newer = numbers(&version) > numbers(env!("CARGO_PKG_VERSION"));
    (is_newer || image != default.complete(Image::default())).then_some(RestoredImage { image, version })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_image_with_kerberos_has_the_same_version() {
        assert_eq!(adopt(&mut Image::default(), "zkd:1.2.3-kerberos"), Some("1.2.3"));
    }

    #[test]
    fn a_backup_of_a_version_that_is_too_old_keeps_only_its_repository() {
        let restored = |image: &str| {
            let artifact = json!({
                "path": "b.zks", "sizeBytes": 1, "sha256": "", "formatVersion": 1, "index": 1, "term": 1,
                "zxid": "0x1", "ensembleID": "0a", "memberID": "01", "serverVersion": "0.5.0",
            });
            let spec = json!({"ensembleRef": {"name": "zk"}, "destination": {"persistentVolumeClaim": {"claimName": "v"}}});
            let backup =
                json!({"metadata": {}, "spec": spec, "status": {"image": image, "artifact": artifact}});
            of_backup(&serde_json::from_value(backup).unwrap(), &DefaultImage::default())
        };
        for image in ["own/zkd:0.5.0", "own/zkd:stable", "own/zkd@sha256:ab"] {
            let image_now = Image { repository: Some("own/zkd".to_owned()), ..Image::default() };
            let version = env!("CARGO_PKG_VERSION").to_owned();
            assert_eq!(restored(image), Some(RestoredImage { image: image_now, version }), "{image}");
        }
        assert_eq!(restored("ghcr.io/zkensemble/zkd:0.5.0"), None);
    }

    #[test]
    fn a_tag_is_either_the_version_or_kept_in_the_image() {
        for (tag, is_version) in [
            ("1.2.3", true),
            ("1.2.3-rc.1", true),
            ("nightly", false),
            ("2027-01-15", false),
            ("4.5.6", false),
        ] {
            let mut image = Image { tag: Some("4.5.6".to_owned()), ..Image::default() };
            assert_eq!(adopt(&mut image, &format!("own:5000/zkd:{tag}")), is_version.then_some(tag));
            assert_eq!(image.tag.as_deref(), (!is_version).then_some(tag));
        }
    }
}
