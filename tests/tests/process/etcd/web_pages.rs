//! Requests that a browser sends for a web page, on each of a node's HTTP listeners.

use std::io::Write;
use std::net::TcpStream;

use super::endpoint::{TIMEOUT, cluster, free_ports};

const PUT: &str = r#"{"key": "YQ==", "value": "Yg=="}"#;

fn status(port: u16, request: &str, headers: &str) -> u16 {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let body = if request.starts_with("POST") { PUT } else { "" };
    let head = format!("{request} HTTP/1.0\r\n{headers}\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
    std::io::read_to_string(stream).unwrap()[9..12].parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn process_listeners_refuse_web_pages_and_serve_programs_under_any_name() {
    let [ops] = free_ports();
    let (_cluster, [gateway]) = cluster(&format!("--ops-listen 127.0.0.1:{ops}")).await;
    let requests =
        [(gateway.0, "POST /v3/kv/put"), (gateway.0, "GET /metrics"), (ops, "GET /metrics")];
    for page in [
        "Host: 127.0.0.1\r\nOrigin: https://page.example",
        "Host: page.example\r\nOrigin: http://page.example",
        "Host: page.example\r\nAccept-Language: en",
    ] {
        for (port, request) in requests {
            assert_eq!(status(port, request, page), 403, "{request}: {page}");
        }
    }
    assert!(gateway.all_keys().await.is_empty());
    for (port, request) in requests {
        assert_eq!(status(port, request, "Host: node1.example"), 200, "{request}");
    }
    assert_eq!(gateway.all_keys().await[0].value, "b");
}
