//! Backups as files and in buckets.
