//! Classifies the errors of a store.
//!
//! Messages contain only the status and the error code of an answer. Its body can repeat the request with its tokens.

use std::iter::successors;

use object_store::RetryError;
use object_store::client::{HttpError, HttpErrorKind};

use crate::error::ErrorKind;

/// Maximum length of an error code. Real ones have up to about 50 letters.
const CODE_BYTES_MAX: usize = 64;

/// Returns the kind of an error, and its cause with advice.
pub(super) fn classify(error: &object_store::Error) -> (ErrorKind, String) {
    use ErrorKind::*;
    let detail = detail(error);
    let wrong_region = (InvalidRequest, "the store refused the region; set that of the bucket");
    let (kind, advice) = match answer(error) {
        Some((_, "NoSuchBucket" | "ContainerNotFound")) => {
            (BucketNotFound, "the bucket does not exist; create it, or correct its name")
        }
        Some((_, "QuotaExceeded" | "XMinioAdminBucketQuotaExceeded") | (507, _)) => {
            (NoSpace, "the bucket or its quota is full")
        }
        Some((_, "InvalidObjectState" | "BlobArchived")) => {
            (IoFailed, "it is in an archive tier; move it to a tier that can be read")
        }
        Some((400 | 403, code)) if code.starts_with("KMS.") && code != "KMS.ThrottlingException" => {
            (AccessDenied, "the KMS key cannot be used; check its id, its state and its policy")
        }
        Some((407, _)) => (AccessDenied, "the proxy requires a login"),
        Some((401 | 403, _) | (_, "ExpiredToken" | "InvalidToken" | "InvalidAuthenticationInfo")) => {
            (AccessDenied, "access was denied; check the keys and their permissions")
        }
        Some((_, "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException")) => wrong_region,
        _ if matches!(error, object_store::Error::NotFound { .. }) => (NotFound, "it does not exist"),
        Some((404, _)) => (NotFound, "it does not exist"),
        Some(_) if is_temporary(error) => (StoreUnreachable, "the store is not available; try again later"),
        Some(_) => (IoFailed, "the store refused the request"),
        None if matches!(error, object_store::Error::InvalidPath { .. }) => (
            InvalidRequest,
            "an object has a name that cannot be used; rename or delete it, or give the backups a prefix of their own",
        ),
        // The library has no public types for the next two errors.
        None if detail.contains("redirect without LOCATION") => wrong_region,
        None if detail.contains("peer certificate") => {
            (StoreUnreachable, "the certificate of the store is not trusted; check the endpoint and the CA")
        }
        None => (StoreUnreachable, "the store sent no valid answer; check the endpoint and the network"),
    };
    (kind, format!("{advice} ({detail})"))
}

/// Whether a server was overloaded or has not answered. A missing file or a malformed answer is not temporary.
pub(super) fn is_temporary(error: &object_store::Error) -> bool {
    match answer(error) {
        // STS answers so if it has not reached the identity provider. Amazon's SDKs retry it too.
        Some((400, "InvalidIdentityToken" | "IDPCommunicationError")) => true,
        Some((status, _)) => matches!(status, 408 | 429 | 500..),
        None => causes(error)
            .filter_map(|cause| cause.downcast_ref::<HttpError>())
            .any(|cause| !matches!(cause.kind(), HttpErrorKind::InvalidRequest | HttpErrorKind::Decode)),
    }
}

/// Returns the status and code of the answer, or else the innermost cause.
pub(super) fn detail(error: &object_store::Error) -> String {
    match answer(error) {
        Some((status, code)) => format!("HTTP {status} {code}").trim_end().to_owned(),
        None => causes(error).last().map(ToString::to_string).unwrap_or_default(),
    }
}

fn answer(error: &object_store::Error) -> Option<(u16, &str)> {
    let Some(request) = causes(error).find_map(|cause| cause.downcast_ref::<RetryError>()) else {
        return causes(error)
            .find_map(|cause| status_in_batch(&cause.to_string()))
            .map(|status| (status, ""));
    };
    let code = request.body().and_then(|body| Some(body.split_once("<Code>")?.1.split_once('<')?.0));
    Some((request.status()?.as_u16(), code.filter(|code| code.len() <= CODE_BYTES_MAX).unwrap_or_default()))
}

/// Returns the status with which Azure has refused a deletion within a batch. The library has no public type for that.
fn status_in_batch(message: &str) -> Option<u16> {
    message
        .strip_prefix("Bulk delete request failed")?
        .rsplit_once("(code: ")?
        .1
        .strip_suffix(')')?
        .parse()
        .ok()
}

fn causes(error: &object_store::Error) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    successors(Some(error as &(dyn std::error::Error + 'static)), |cause| (*cause).source())
}
