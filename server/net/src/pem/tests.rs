//! Files as people save them, and files that are damaged.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use zke_test_ca::{Certified, for_hosts};

use super::*;

/// Returns two certificates and a key.
fn samples() -> [String; 3] {
    let [one, other] = [(); 2].map(|()| Certified::self_signed(for_hosts(&["a"])));
    [one.pem(), other.pem(), one.key_pem()]
}

fn rewritten(pem: &[u8]) -> Result<String, PemError> {
    Ok(certificates(pem)?.iter().map(write_certificate).collect::<String>() + &write_key(&private_key(pem)?))
}

fn each_line(pem: &str, change: impl Fn(&str) -> String) -> String {
    pem.lines().map(|line| change(line) + "\n").collect()
}

fn without_line(pem: &str, index: usize) -> String {
    let mut lines: Vec<_> = pem.split_inclusive('\n').collect();
    lines.remove(index);
    lines.concat()
}

#[test]
fn the_layout_of_a_file_does_not_change_its_meaning() {
    let layouts: [fn(&str) -> Vec<u8>; 17] = [
        |pem| pem.into(),
        |pem| format!("\u{feff}{pem}").into(),
        |pem| pem.replace('\n', "\r").into(),
        |pem| pem.replace('\n', "\r\n").into(),
        |pem| pem.replace('\n', " ").into(),
        |pem| pem.replace('\n', "").into(),
        |pem| pem.replace(' ', "\n").into(),
        |pem| pem.replace('A', "A\n").into(),
        |pem| pem.replace('=', "").into(),
        |pem| pem.trim_end().into(),
        |pem| pem.replace("-----", "\u{2014}\u{2013}").into(),
        |pem| pem.replace("CERTIFICATE", "X509 Certificate").replace("-BEGIN", "begin").into(),
        |pem| pem.replace("PRIVATE", "EC PRIVATE").into(),
        |pem| each_line(pem, |line| format!("\t {line}\u{a0} ")).into(),
        |pem| format!("# no line break{pem}").into(),
        |pem| [b"subject=front-end M\xfcller\n", pem.as_bytes(), b"\xa9 back-end team\n"].concat(),
        |pem| format!("Copy from -----BEGIN CERTIFICATE----- to -----END CERTIFICATE-----.\n{pem}").into(),
    ];
    let blocks = samples();
    for (index, layout) in layouts.iter().enumerate() {
        let file: Vec<u8> = blocks.iter().flat_map(|block| layout(block)).collect();
        assert_eq!(rewritten(&file), Ok(blocks.concat()), "layout {index}");
    }
}

#[test]
fn comments_and_blocks_of_other_kinds_add_no_certificate() {
    let [one, other, key] = samples();
    for ignored in [
        each_line(&other, |line| format!("# {line}")),
        format!("#{other}"),
        format!("# old: {}\n", other.replace('\n', " ")),
        other.replace("CERTIFICATE", "CERTIFICATE REQUEST"),
        write("EC PARAMETERS", b"\x06\x01\x2a"),
        key.replace("PRIVATE", "ENCRYPTED PRIVATE"),
    ] {
        assert_eq!(
            rewritten(format!("{ignored}{one}{key}").as_bytes()),
            Ok(format!("{one}{key}")),
            "{ignored}"
        );
    }
}

#[test]
fn data_after_the_requested_item_is_not_needed() {
    let [one, other, key] = samples();
    let file = format!("{one}{key}{}", &other[..100]);
    assert_eq!(write_key(&private_key(file.as_bytes()).unwrap()), key);
    let first = first_certificate(file.as_bytes()).unwrap();
    let with_attributes = write("TRUSTED CERTIFICATE", &[&first[..], b"\x30\0"].concat());
    assert_eq!(certificates(with_attributes.as_bytes()), Ok(vec![first]));
}

#[test]
fn a_damaged_certificate_between_others_is_reported_with_its_line() {
    let [one, other, _] = samples();
    let (line, last) = (one.lines().count() + 1, other.lines().count() - 1);
    for (damaged, expected) in [
        (without_line(&other, 0), PemError::NoBegin(line + last - 1)),
        (without_line(&other, 2), PemError::Damaged(line)),
        (without_line(&other, last), PemError::NoEnd(line)),
        (other.replace('\n', "\\n"), PemError::Escaped(line)),
        (each_line(&other, |line| format!("> {line}")), PemError::Character(line + 1)),
        (other.chars().flat_map(|one| [one, '\0']).collect(), PemError::WideText),
    ] {
        let file = format!("{one}{damaged}{one}").replace('\n', "\r\n");
        assert_eq!(certificates(file.as_bytes()), Err(expected));
    }
    for len in "-----BEGIN".len()..other.len() - "-----".len() {
        let file = format!("{one}{}", &other[..len]);
        assert_eq!(certificates(file.as_bytes()), Err(PemError::NoEnd(line)), "{file}");
    }
}

#[test]
fn another_format_is_named() {
    let [one, _, key] = samples();
    let der = private_key(key.as_bytes()).unwrap().secret_der().to_vec();
    for (file, expected) in [
        (key.encode_utf16().flat_map(u16::to_be_bytes).collect(), PemError::NotPem),
        (STANDARD.encode(&key).into(), PemError::NotPem),
        (STANDARD.encode(&der).into(), PemError::NotPem),
        (der, PemError::NotPem),
        (key.replace("PRIVATE", "OPENSSH PRIVATE").into(), PemError::ForeignKey),
        (key.replace("PRIVATE", "ENCRYPTED PRIVATE").into(), PemError::EncryptedKey),
        (
            key.replacen('\n', "\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n", 1).into(),
            PemError::EncryptedKey,
        ),
        (one.clone().into(), PemError::NoKey),
    ] {
        assert_eq!(private_key(&file), Err(expected));
    }
    assert_eq!(certificates(one.replace("CERTIFICATE", "PKCS7").as_bytes()), Err(PemError::Pkcs7));
    assert_eq!(certificates(b"\n"), Err(PemError::NoCertificate));
}
