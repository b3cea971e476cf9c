//! Requests that are no gRPC, or gRPC that no library of ours would send: each is refused with a code that is true, a reason
//! for programs and the outcome of what it might have written.
//!
//! They are written by hand over HTTP/2. What is wrong within a well-formed message is tested beside its request.

use crate::harness::{Harness, WAIT_MAX, error_info, getting, putting};
use crate::load::overload::client_address;
use bytes::{Bytes, BytesMut};
use h2::client::SendRequest;
use http::{HeaderMap, Method, Request};
use prost::Message as _;
use rejoin_wire::proto::v1 as proto;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::{Code, Status};

const PUT: &str = "/rejoin.v1.Kv/Put";

/// A put as most clients would send it, and what is odd about it.
struct Odd {
    what: &'static str,
    method: Method,
    path: &'static str,
    headers: Vec<(&'static str, &'static str)>,
    body: Bytes,
    refused: (Code, &'static str),
}

fn odd(what: &'static str, refused: (Code, &'static str)) -> Odd {
    Odd {
        what,
        method: Method::POST,
        path: PUT,
        headers: vec![("content-type", "application/grpc"), ("te", "trailers")],
        body: framed(0, &putting("notes", "key", "value").encode_to_vec()),
        refused,
    }
}

/// A message behind its flag and its length.
fn framed(flag: u8, message: &[u8]) -> Bytes {
    let mut frame = BytesMut::from(&[flag][..]);
    frame.extend((message.len() as u32).to_be_bytes());
    frame.extend(message);
    frame.freeze()
}

fn odd_requests() -> Vec<Odd> {
    let unknown = (Code::Unimplemented, "NO_SUCH_METHOD");
    let no_grpc = (Code::InvalidArgument, "NOT_GRPC");
    let deadline = (Code::InvalidArgument, "BAD_DEADLINE");
    let with = |name, value, refused| {
        let mut one = odd(value, refused);
        one.headers.push((name, value));
        one
    };
    vec![
        Odd {
            path: "/rejoin.v1.Kv/Steal",
            ..odd("a method that the service does not have", unknown)
        },
        Odd {
            path: "/no.such.Service/Get",
            ..odd("a service that nobody has", unknown)
        },
        Odd {
            path: "/rejoin.peer.v1.Peer/StagePlugin",
            ..odd("a service of the other listener", unknown)
        },
        Odd {
            path: "/",
            ..odd("no service at all", unknown)
        },
        Odd {
            method: Method::GET,
            ..odd("another method of HTTP", no_grpc)
        },
        Odd {
            headers: vec![("content-type", "text/plain")],
            ..odd(
                "what a page of another site can have a browser send",
                no_grpc,
            )
        },
        Odd {
            headers: vec![],
            ..odd("content of no type", no_grpc)
        },
        with("grpc-timeout", "soon", deadline),
        with("grpc-timeout", "0m", deadline),
        with(
            "grpc-encoding",
            "gzip",
            (Code::Unimplemented, "NOT_SUPPORTED"),
        ),
        Odd {
            // It says that eight million bytes follow.
            body: Bytes::from_static(&[0, 0, 0x7f, 0, 0]),
            ..odd(
                "a message that is too long",
                (Code::OutOfRange, "MESSAGE_TOO_LARGE"),
            )
        },
    ]
}

async fn connected(harness: &Harness) -> SendRequest<Bytes> {
    let stream = TcpStream::connect(client_address(harness, 0)).await;
    let stream = stream.expect("it listens");
    let (requests, connection) = h2::client::handshake(stream)
        .await
        .expect("it speaks HTTP/2");
    tokio::spawn(connection);
    requests
}

/// The headers of gRPC, which are in the trailers if the answer has any.
async fn answered(requests: &mut SendRequest<Bytes>, odd: &Odd) -> HeaderMap {
    let mut request = Request::builder()
        .method(odd.method.clone())
        .uri(format!("http://rejoin{}", odd.path));
    for (name, value) in &odd.headers {
        request = request.header(*name, *value);
    }
    let request = request.body(()).expect("a request");
    let mut ready = requests.clone().ready().await.expect("it is open");
    let (response, mut body) = ready.send_request(request, false).expect("it is sent");
    // Whoever is refused at once has an answer, and nobody to send the rest to.
    drop(body.send_data(odd.body.clone(), true));
    let response = response.await.expect("an answer");
    let (head, mut body) = response.into_parts();
    while let Some(data) = body.data().await {
        let data = data.expect("all of it");
        drop(body.flow_control().release_capacity(data.len()));
    }
    let trailers = body.trailers().await.expect("an end");
    trailers.unwrap_or(head.headers)
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn what_is_odd_is_refused_with_a_true_code_a_reason_and_an_outcome() {
    let harness = Harness::of(3).await;
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    let mut requests = connected(&harness).await;
    for odd in odd_requests() {
        let answered = timeout(WAIT_MAX, answered(&mut requests, &odd)).await;
        let headers = answered.unwrap_or_else(|_| panic!("{}: no answer", odd.what));
        let status = Status::from_header_map(&headers).expect("a status");
        let (reason, facts) = error_info(&status);
        assert_eq!((status.code(), &*reason), odd.refused, "{}", odd.what);
        assert_eq!(facts["outcome"], "not-stored", "{}", odd.what);
        assert!(!status.message().is_empty(), "{}", odd.what);
    }
    let found = node.try_get(getting("notes", "key")).await;
    let found = found.expect("an answer").values;
    assert!(found.is_empty(), "{found:?}");
    harness.end().await;
}
