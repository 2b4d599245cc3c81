//! A gRPC client with a receive window of zero. Like Go's, it sends one HTTP/2 frame per message.

use std::io::{Read, Write};
use std::net::TcpStream;

use prost::Message;

use super::endpoint::{Endpoint, TIMEOUT};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const INITIAL_WINDOW_ZERO: [u8; 6] = [0, 4, 0, 0, 0, 0];

pub(super) struct StalledClient {
    socket: TcpStream,
    stream_id: u32,
}

impl StalledClient {
    pub(super) fn connect(endpoint: Endpoint) -> Self {
        let mut socket = TcpStream::connect(("127.0.0.1", endpoint.0)).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.set_nodelay(true).unwrap();
        socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();
        let mut client = Self { socket, stream_id: 0 };
        client.send(SETTINGS, 0, &INITIAL_WINDOW_ZERO).unwrap();
        client
    }

    /// Opens a stream, and sends a message many times.
    pub(super) fn stream(&mut self, path: &str, message: &impl Message, times: usize) {
        self.open("POST", path).unwrap();
        (0..times).try_for_each(|_| self.send_message(message, 0)).unwrap();
    }

    /// Makes concurrent calls. Returns false if one is refused or the connection is closed.
    pub(super) fn are_accepted(
        &mut self,
        path: &str,
        request: &impl Message,
        calls: usize,
    ) -> bool {
        let earlier = self.stream_id;
        (0..calls).all(|_| {
            self.open("POST", path).and_then(|()| self.send_message(request, END_STREAM)).is_ok()
        }) && (0..calls).all(|_| self.response_flags(earlier).is_ok_and(|it| it & END_STREAM == 0))
    }

    pub(super) fn response_has_body(&mut self, method: &str, path: &str) -> bool {
        self.open(method, path).unwrap();
        self.response_flags(self.stream_id - 1).unwrap() & END_STREAM == 0
    }

    fn response_flags(&mut self, after_stream_id: u32) -> std::io::Result<u8> {
        loop {
            let mut head = [0; 9];
            self.socket.read_exact(&mut head)?;
            let [_, high, low, kind, flags, stream_id @ ..] = head;
            self.socket.read_exact(&mut vec![0; u16::from_be_bytes([high, low]).into()])?;
            if kind == HEADERS && u32::from_be_bytes(stream_id) > after_stream_id {
                return Ok(flags);
            }
        }
    }

    fn open(&mut self, method: &str, path: &str) -> std::io::Result<()> {
        self.stream_id = (self.stream_id + 1) | 1;
        let content_type = if method == "POST" { "application/grpc" } else { "text/plain" };
        let headers = [
            (":method", method),
            (":scheme", "http"),
            (":path", path),
            // As gRPC's C core sends it with several endpoints.
            (":authority", "127.0.0.1:1,127.0.0.1:2"),
            ("content-type", content_type),
        ];
        let literal = |text: &str| [&[text.len().try_into().unwrap()], text.as_bytes()].concat();
        let block = headers.map(|(name, value)| [vec![0], literal(name), literal(value)].concat());
        self.send(HEADERS, END_HEADERS, &block.concat())
    }

    fn send_message(&mut self, message: &impl Message, flags: u8) -> std::io::Result<()> {
        let prefix = vec![0, 0, 0, 0, message.encoded_len().try_into().unwrap()];
        self.send(DATA, flags, &[prefix, message.encode_to_vec()].concat())
    }

    fn send(&mut self, kind: u8, flags: u8, payload: &[u8]) -> std::io::Result<()> {
        let head = [0, 0, payload.len().try_into().unwrap(), kind, flags];
        self.socket.write_all(&[&head[..], &self.stream_id.to_be_bytes(), payload].concat())
    }
}
