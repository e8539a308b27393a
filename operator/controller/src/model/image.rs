//! Takes the image of an ensemble from a container or from a backup. Pure.

use zke_api::{Image, RestoredImage, ZkBackup};

/// Sets the repository and the digest from the image of a container. Returns its tag, if that is a version.
pub fn adopt<'a>(image: &mut Image, reference: &'a str) -> Option<&'a str> {
    let (name, digest) =
        reference.split_once('@').map_or((reference, None), |(name, digest)| (name, Some(digest)));
    let (repository, tag) = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((name, ""));
    image.repository = repository.to_owned();
    image.digest = digest.map(str::to_owned);
    (numbers(tag).len() == 3).then_some(tag)
}

/// Returns the numbers by which versions are ordered.
pub fn numbers(version: &str) -> Vec<u64> {
    version.split(['.', '-']).take(3).map_while(|number| number.parse().ok()).collect()
}

/// Returns the image that made a backup. `None` if the default image can replace it.
pub fn of_backup(backup: &ZkBackup) -> Option<RestoredImage> {
    let status = backup.status.as_ref()?;
    let artifact = status.artifact.as_ref()?;
    let mut image = backup.recorded_spec().map(|record| record.spec.image).unwrap_or_default();
    let version = adopt(&mut image, status.image.as_ref()?).unwrap_or(&artifact.server_version).to_owned();
    let is_newer = numbers(&version) > numbers(env!("CARGO_PKG_VERSION"));
    (is_newer || image != Image::default()).then_some(RestoredImage { image, version })
}
