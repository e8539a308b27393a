//! Serves unary gRPC calls on a Unix socket. Messages stay encoded, so one instance of tonic's code serves all methods.

use std::convert::Infallible;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use bytes::{Buf as _, BufMut as _, Bytes};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::UnixListener;
use tokio::task::spawn_blocking;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::BoxFuture;
use tonic::server::{Grpc, UnaryService};
use tonic::{Request, Response, Status};

/// Answers the method with this name, without its service. It may block.
pub type Answer = Arc<dyn Fn(&str, Bytes) -> Result<Vec<u8>, Status> + Send + Sync>;

/// Replaces the socket of an earlier run. Returns only with an error.
pub async fn serve(socket: &Path, answer: Answer) -> Result<()> {
    fs::create_dir_all(socket.parent().unwrap_or(socket))?;
    // If it cannot be removed, the next step fails.
    let _ = fs::remove_file(socket);
    let listener = UnixListener::bind(socket).with_context(|| format!("listen at {}", socket.display()))?;
    loop {
        let ((stream, _), answer) = (listener.accept().await?, answer.clone());
        let service = service_fn(move |request: http::Request<Incoming>| {
            let method = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
            let call = Call { method, answer: answer.clone() };
            async move { Ok::<_, Infallible>(Grpc::new(Encoded).unary(call, request).await) }
        });
        tokio::spawn(
            http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service),
        );
    }
}

struct Call {
    method: String,
    answer: Answer,
}

impl UnaryService<Bytes> for Call {
    type Response = Vec<u8>;
    type Future = BoxFuture<Response<Vec<u8>>, Status>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let (method, answer) = (self.method.clone(), self.answer.clone());
        let work = spawn_blocking(move || answer(&method, request.into_inner()).map(Response::new));
        Box::pin(async { work.await.map_err(|error| Status::internal(error.to_string()))? })
    }
}

/// The codec that changes nothing.
struct Encoded;

impl Codec for Encoded {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Encoded {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
