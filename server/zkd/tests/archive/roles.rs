//! Tests every cell of the table of roles on a member, with real certificates.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;
use tonic::client::Grpc;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;
use zke_admin::roles::{Identities, Method, Role, StreamKind};
use zke_admin::v1::admin_client::AdminClient;
use zke_admin::v1::{self as api, BootstrapRequest};
use zke_consensus::PeerNode;
use zke_consensus::transport::grpc::{Credentials, GrpcTransport, PemFiles, Security, SharedTransport};
use zke_consensus::transport::peer::{FrameStream, Hello, Transport as _};
use zke_kit::server::Server;
use zke_net::certificate::{LOWEST_ISSUE_FILE, digest_of_cas, issue_name};
use zke_net::tls::{ClientIdentity, Target, connect};
use zke_tree::{EnsembleId, MemberId};

use crate::archive::managed::{Certificates, MEMBER, Operator, launch};
use crate::archive::program::turn;

const ENSEMBLE: EnsembleId = EnsembleId([0xab; 16]);

/// The only member of a new ensemble.
struct FirstMember {
    _server: Server,
    /// The address for the operator.
    admin: String,
    member: PeerNode,
    member_id: MemberId,
    operator: Operator,
}

fn begin(dir: &Path, certificates: &Certificates) -> FirstMember {
    let (_server, [admin, peer]) = launch(dir, certificates);
    let admin = format!("127.0.0.1:{admin}");
    let member = PeerNode { name: "prod-0".to_owned(), address: format!("127.0.0.1:{peer}") };
    let mut operator = Operator::connect(&admin, &certificates.folder("operator", "tls"));
    let member_id = MemberId(operator.status().member_id);
    let bootstrap = operator.member.bootstrap(BootstrapRequest {
        ensemble_id: ENSEMBLE.to_string(),
        expect_member_id: member_id.0,
        pod: member.name.clone(),
        peer_address: member.address.clone(),
    });
    operator.runtime.block_on(bootstrap).unwrap();
    FirstMember { _server, admin, member, member_id, operator }
}

#[test]
fn each_role_has_exactly_the_permissions_in_the_table() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let certificates = Certificates::new(temp.path());
    let FirstMember { _server, admin, member, member_id, operator } = begin(temp.path(), &certificates);

    // `id` is the id that the caller claims. Only `member_id` is in the membership; a new pod has a different id.
    for (name, role, id) in [
        ("zkensemble://apps/prod/prod-0", Role::Member, member_id),
        ("zkensemble://apps/prod/prod-1", Role::Newcomer, MemberId(77)),
        ("zkensemble://apps/prod/operator", Role::Operator, member_id),
        ("zkensemble://apps/prod/backup", Role::Backup, member_id),
        ("zkensemble://apps/prod/restore", Role::Restore, member_id),
        ("zkensemble://apps/prod/nobody", Role::Stranger, member_id),
        ("zkensemble://apps/other/other-0", Role::Stranger, member_id),
        ("https://prod-0", Role::Stranger, member_id),
    ] {
        let pems = certificates.pems(&[name]);
        operator.runtime.block_on(async {
            for kind in StreamKind::ALL {
                let opened = open(&pems, &member, kind, id, member_id).await.map(drop);
                assert_eq!(opened.is_ok(), role.may_open(kind), "{name} opens {kind:?}: {opened:?}");
                // The connections of other roles are closed without a reply.
                if let (Role::Member | Role::Newcomer, Err(refused)) = (role, opened) {
                    assert_eq!(refused.kind(), io::ErrorKind::PermissionDenied, "{refused}");
                }
            }
            let [ca, certificate, key] = &pems;
            let identity = ClientIdentity::load(ca, certificate, key).unwrap();
            let mut client = AdminClient::new(connect(&admin, MEMBER, &identity).await.unwrap());
            for method in Method::ALL {
                let answer = call(&mut client, method).await;
                let refused = answer.as_ref().is_err_and(|status| status.code() == Code::PermissionDenied);
                assert_eq!(!refused, role.may_call(method), "{name} calls {method:?}: {answer:?}");
            }
        });
    }

    let pod = "zkensemble://apps/prod/prod-1";
    let (old, new) = (certificates.pems(&[pod, &issue_name(1)]), certificates.pems(&[pod, &issue_name(2)]));
    operator.runtime.block_on(async {
        let vote = async |pems| open(pems, &member, StreamKind::Vote, MemberId(77), member_id).await;
        let mut before = vote(&old).await.unwrap();
        let own = certificates.pems(&["zkensemble://apps/prod/prod-0", &issue_name(1)]);
        let mut link = open(&own, &member, StreamKind::Link, member_id, member_id).await.unwrap();
        fs::write(temp.path().join("prod-0").join(LOWEST_ISSUE_FILE), "2").unwrap();
        let refused = vote(&old).await.map(drop).unwrap_err();
        assert!(refused.to_string().contains("is outdated (issue number 1)"), "{refused}");
        // The refusal is not permanent: the caller connects again, perhaps with a newer certificate.
        assert_ne!(refused.kind(), io::ErrorKind::PermissionDenied);
        vote(&new).await.unwrap();
        let ended = timeout(Duration::from_secs(60), before.incoming.recv()).await;
        assert_eq!(ended, Ok(None), "what was open ends, too");
        let link_ends =
            timeout(Duration::from_secs(60), async { while link.incoming.recv().await.is_some() {} });
        assert_eq!(link_ends.await, Ok(()), "a member would wait for its leader on this link");
    });
}

#[test]
fn forbidden_calls_and_long_messages_are_refused_before_they_are_read() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let certificates = Certificates::new(temp.path());
    let FirstMember { _server, admin, mut operator, .. } = begin(temp.path(), &certificates);
    let [ca, certificate, key] = certificates.pems(&["zkensemble://apps/prod/backup"]);
    let identity = ClientIdentity::load(&ca, &certificate, &key).unwrap();

    for (path, code) in [
        ("/zkensemble.admin.v1.Admin/Bootstrap", Code::PermissionDenied),
        ("/zkensemble.admin.v1.Admin/OfALaterRelease", Code::Unimplemented),
    ] {
        operator.runtime.block_on(async {
            let mut client = Grpc::new(connect(&admin, MEMBER, &identity).await.unwrap());
            client.ready().await.unwrap();
            // The message never arrives.
            let request = Request::new(tokio_stream::pending::<api::StatusRequest>());
            let codec = ProstCodec::<api::StatusRequest, api::StatusResponse>::default();
            let answer = client.client_streaming(request, path.parse().unwrap(), codec);
            let refused = timeout(Duration::from_secs(10), answer).await.expect(path).unwrap_err();
            assert_eq!(refused.code(), code, "{path}: {refused}");
        });
    }

    let long = api::TakeControlRequest { holder: "x".repeat(300 << 10) };
    let refused = operator.runtime.block_on(operator.member.take_control(long)).unwrap_err();
    assert_eq!(refused.code(), Code::OutOfRange, "{refused}");
}

/// Starts HTTP/2 with the certificate for backups, and waits for the first byte of the server.
async fn start_http_as_backup(
    address: &str,
    certificates: &Certificates,
) -> io::Result<TlsStream<TcpStream>> {
    let [ca, certificate, key] = certificates.pems(&["zkensemble://apps/prod/backup"]);
    let identity = ClientIdentity::load(&ca, &certificate, &key).unwrap();
    let mut tls = Target::with_identity(address, MEMBER, &identity).unwrap().dial().await?;
    // The preface, and an empty SETTINGS frame.
    tls.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await?;
    tls.flush().await?;
    tls.read_u8().await?;
    Ok(tls)
}

/// The CPU time of a process, and of its threads for Raft, in clock ticks.
fn cpu_ticks(pid: u32) -> (u64, u64) {
    let ticks = |stat: String| -> u64 {
        let fields = stat.rsplit_once(") ").unwrap().1.split(' ');
        // `utime` and `stime`, see proc_pid_stat(5).
        fields.skip(11).take(2).map(|field| field.parse::<u64>().unwrap()).sum()
    };
    let threads = fs::read_dir(format!("/proc/{pid}/task")).unwrap();
    let stats = threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("stat")).ok());
    let of_raft: u64 = stats.filter(|stat| stat.contains("(raft)")).map(ticks).sum();
    (ticks(fs::read_to_string(format!("/proc/{pid}/stat")).unwrap()), of_raft)
}

#[test]
fn a_certificate_for_backups_cannot_occupy_the_thread_of_raft() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let certificates = Certificates::new(temp.path());
    let FirstMember { _server: server, admin, member, operator, .. } = begin(temp.path(), &certificates);
    let pid = server.pid().unwrap();
    operator.runtime.block_on(async {
        let mut tls = start_http_as_backup(&admin, &certificates).await.unwrap();
        // Empty frames of an unknown type, which a server must ignore.
        let frames = b"\0\0\0\xfa\0\0\0\0\0".repeat(10_000);
        let (all_before, raft_before) = cpu_ticks(pid);
        while cpu_ticks(pid).0 < all_before + 50 {
            tls.write_all(&frames).await.unwrap();
        }
        let (all, raft) = cpu_ticks(pid);
        let (all, raft) = (all - all_before, raft.saturating_sub(raft_before));
        assert!(raft < all / 2, "Raft has used {raft} of {all} ticks");
        let is_refused = start_http_as_backup(&member.address, &certificates).await.is_err();
        assert!(is_refused, "the port for members has started HTTP/2");
    });
}

#[test]
fn one_identity_has_only_a_few_connections_to_the_admin_port() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let certificates = Certificates::new(temp.path());
    let FirstMember { _server, admin, operator, .. } = begin(temp.path(), &certificates);
    operator.runtime.block_on(async {
        let mut connections = Vec::new();
        for _ in 0..33 {
            connections.push(start_http_as_backup(&admin, &certificates).await.unwrap());
        }
        let mut rest = Vec::new();
        let closed = timeout(Duration::from_secs(30), connections[0].read_to_end(&mut rest)).await;
        assert!(closed.is_ok(), "the oldest connection is still open");
    });
}

/// The operator replaces the CA: the member trusts both CAs, gets a new certificate, and stops trusting the old CA.
#[test]
fn connections_of_a_replaced_ca_are_closed_when_it_is_no_longer_trusted() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let old = Certificates::new(temp.path());
    let FirstMember { _server, admin, member, member_id, mut operator } = begin(temp.path(), &old);

    let next_dir = temp.path().join("next");
    fs::create_dir(&next_dir).unwrap();
    let next = Certificates::new(&next_dir);
    let (pod, other_pod) = ("zkensemble://apps/prod/prod-0", "zkensemble://apps/prod/prod-1");
    let ([old_ca, ..], [next_ca, certificate, key]) = (old.pems(&[pod]), next.pems(&[pod]));
    let write =
        |name: &str, content: &[u8]| fs::write(temp.path().join("prod-0").join(name), content).unwrap();
    let both = [old_ca, next_ca.clone()].concat();
    write("ca.crt", &both);
    assert_eq!(operator.status().trusted_cas_sha256, digest_of_cas(&both));
    let vote = async |pems| open(pems, &member, StreamKind::Vote, MemberId(77), member_id).await;
    let mut before = operator.runtime.block_on(vote(&old.pems(&[other_pod]))).unwrap();

    write("prod-0.crt", &certificate);
    write("prod-0.key", &key);
    write("ca.crt", &next_ca);
    let refused = operator.runtime.block_on(operator.member.status(api::StatusRequest {})).unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated, "{refused}");
    let ended =
        operator.runtime.block_on(async { timeout(Duration::from_secs(60), before.incoming.recv()).await });
    assert_eq!(ended, Ok(None), "what was open ends, too");
    let mut operator = Operator::connect(&admin, &next.folder("operator", "tls"));
    assert_eq!(operator.status().trusted_cas_sha256, digest_of_cas(&next_ca));
}

/// The server keeps its certificate of the old CA, as a thief of its key would.
#[test]
fn streams_to_a_server_of_a_replaced_ca_are_closed() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let old = Certificates::new(temp.path());
    let FirstMember { _server, member, member_id, operator, .. } = begin(temp.path(), &old);
    let dir = temp.path().join("caller");
    fs::create_dir(&dir).unwrap();
    for (name, content) in ["ca.crt", "prod-0.crt", "prod-0.key"].into_iter().zip(old.pems(&[MEMBER])) {
        fs::write(dir.join(name), content).unwrap();
    }
    let transport = transport_with_files(&dir);
    let connect = |kind| transport.open(member.clone(), hello(kind, member_id, member_id));

    operator.runtime.block_on(async {
        // One stream with HTTP/2, and one without.
        let streams = [connect(StreamKind::Vote).await.unwrap(), connect(StreamKind::Link).await.unwrap()];
        let [next_ca, ..] = Certificates::new(&dir).pems(&[MEMBER]);
        fs::write(dir.join("ca.crt"), next_ca).unwrap();
        assert!(connect(StreamKind::Vote).await.is_err(), "the old connection was used again");
        for mut stream in streams {
            let ends = async {
                while stream.incoming.recv().await.is_some() {}
                stream.outgoing.closed().await;
            };
            assert_eq!(timeout(Duration::from_secs(20), ends).await, Ok(()));
        }
    });
}

/// A request to take over the leadership is sent only once.
#[test]
fn the_first_stream_after_a_new_issue_uses_the_new_certificate() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let certificates = Certificates::new(temp.path());
    let FirstMember { _server, member, member_id, operator, .. } = begin(temp.path(), &certificates);
    let dir = temp.path().join("prod-0");
    let transport = transport_with_files(&dir);
    let hand_over = || {
        let hello = hello(StreamKind::TransferLeader, member_id, member_id);
        operator.runtime.block_on(transport.open(member.clone(), hello)).map(drop)
    };
    hand_over().unwrap();

    let [_, certificate, key] = certificates.pems(&[MEMBER, &issue_name(1)]);
    fs::write(dir.join("prod-0.crt"), certificate).unwrap();
    fs::write(dir.join("prod-0.key"), key).unwrap();
    fs::write(dir.join(LOWEST_ISSUE_FILE), "1").unwrap();
    // The server keeps its certificate for a moment. Other connections show when it has loaded the new one.
    let is_loaded = || {
        let hello = hello(StreamKind::TransferLeader, member_id, member_id);
        operator.runtime.block_on(transport_with_files(&dir).open(member.clone(), hello)).is_ok()
    };
    let mut attempts = (0..200).inspect(|_| std::thread::sleep(Duration::from_millis(50)));
    assert!(attempts.any(|_| is_loaded()), "the server still has its old certificate");
    hand_over().unwrap();
}

async fn open(
    pems: &[Vec<u8>; 3],
    member: &PeerNode,
    kind: StreamKind,
    from: MemberId,
    to: MemberId,
) -> io::Result<FrameStream> {
    let [ca, certificate, key] = pems.clone();
    let load = move || {
        Ok(PemFiles { ca: ca.clone(), certificate: certificate.clone(), key: key.clone(), lowest_issue: 0 })
    };
    transport(load).open(member.clone(), hello(kind, from, to)).await
}

fn transport(load: impl Fn() -> io::Result<PemFiles> + Send + Sync + 'static) -> SharedTransport {
    let credentials = Credentials::new(Identities::new("apps", "prod"), load);
    SharedTransport(GrpcTransport::new(Security::Tls(Arc::new(credentials))))
}

/// Returns a transport that reads the files of `prod-0` from this folder, as a member does.
fn transport_with_files(dir: &Path) -> SharedTransport {
    let dir = dir.to_owned();
    transport(move || {
        let read = |name: &str| fs::read(dir.join(name));
        let lowest_issue =
            fs::read_to_string(dir.join(LOWEST_ISSUE_FILE)).map_or(0, |text| text.parse().unwrap());
        Ok(PemFiles {
            ca: read("ca.crt")?,
            certificate: read("prod-0.crt")?,
            key: read("prod-0.key")?,
            lowest_issue,
        })
    })
}

fn hello(kind: StreamKind, from: MemberId, to: MemberId) -> Hello {
    Hello {
        kind,
        ensemble: Some(ENSEMBLE),
        from,
        from_name: if from == to { "prod-0" } else { "prod-1" }.to_owned(),
        from_incarnation: 9,
        newest_apply_level: u32::MAX,
        to: Some(to),
        key: None,
    }
}

/// Calls a method with an empty request, which changes nothing even if the call is allowed.
async fn call(client: &mut AdminClient<tonic::transport::Channel>, method: Method) -> Result<(), Status> {
    match method {
        Method::Status => client.status(api::StatusRequest {}).await.map(drop),
        Method::LeaderStatus => client.leader_status(api::LeaderStatusRequest::default()).await.map(drop),
        Method::Bootstrap => client.bootstrap(BootstrapRequest::default()).await.map(drop),
        Method::Join => client.join(api::JoinRequest::default()).await.map(drop),
        Method::TakeControl => client.take_control(api::TakeControlRequest::default()).await.map(drop),
        Method::AddLearner => client.add_learner(api::AddLearnerRequest::default()).await.map(drop),
        Method::ChangeVoters => client.change_voters(api::ChangeVotersRequest::default()).await.map(drop),
        Method::TransferLeadership => {
            client.transfer_leadership(api::TransferLeadershipRequest::default()).await.map(drop)
        }
        Method::SetServing => client.set_serving(api::SetServingRequest::default()).await.map(drop),
        Method::RaiseApplyLevel => {
            client.raise_apply_level(api::RaiseApplyLevelRequest::default()).await.map(drop)
        }
        Method::SetAside => client.set_aside(api::SetAsideRequest::default()).await.map(drop),
        Method::Recover => client.recover(api::RecoverRequest::default()).await.map(drop),
        Method::CloseConnections => {
            client.close_connections(api::CloseConnectionsRequest::default()).await.map(drop)
        }
        Method::EndSession => client.end_session(api::EndSessionRequest::default()).await.map(drop),
        Method::Inspect => client.inspect(api::InspectRequest::default()).await.map(drop),
        Method::Follow => client.follow(api::FollowMessage::default()).await.map(drop),
        Method::HandBack => client.hand_back(api::HandBackRequest::default()).await.map(drop),
        Method::Restart => client.restart(api::RestartRequest::default()).await.map(drop),
        Method::Snapshot => client.snapshot(api::SnapshotRequest {}).await.map(drop),
        Method::ReadLog => client.read_log(api::ReadLogRequest::default()).await.map(drop),
        Method::ReportLogArchive => client.report_log_archive(api::LogArchive::default()).await.map(drop),
        Method::RestoreSubtree => client.restore_subtree(tokio_stream::empty()).await.map(drop),
        Method::Restore => client.restore(tokio_stream::empty()).await.map(drop),
    }
}
