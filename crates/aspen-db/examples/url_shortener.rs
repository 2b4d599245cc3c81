//! A URL shortener on axum, on one node or on several.
//!
//! ```sh
//! cargo run -p aspen-db --example url_shortener -- 127.0.0.1:8080 data
//! curl -d https://example.com/ 127.0.0.1:8080/     # prints a code
//! curl -i 127.0.0.1:8080/CODE                      # redirects
//! curl 127.0.0.1:8080/CODE/visits
//! ```
//!
//! With a cookie, each process is a node of one cluster, and any of them serves every link. The
//! first prints the ticket with which the others join:
//!
//! ```sh
//! export ASPEN_COOKIE=secret
//! url_shortener 127.0.0.1:8081 data1
//! url_shortener 127.0.0.1:8082 data2 2 TICKET
//! url_shortener 127.0.0.1:8083 data3 3 TICKET
//! ```

use std::net::{Ipv4Addr, SocketAddr};

use aspen_db::{Aspen, Rights, Table};
use axum::Router;
use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use axum::response::Redirect;
use axum::routing::{get, post};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;

type Response<T> = Result<T, (StatusCode, String)>;

#[derive(Serialize, Deserialize)]
struct Link {
    url: String,
    visits: u64,
}

#[derive(Clone)]
struct App {
    db: Aspen,
    links: Table<u64, Link>,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [address, dir, join @ ..] = &arguments[..] else {
        return Err("usage: url_shortener ADDRESS DIRECTORY [NODE_ID TICKET]".into());
    };
    let mut builder = Aspen::builder(dir);
    if let Ok(cookie) = std::env::var("ASPEN_COOKIE") {
        builder = builder.listen(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), cookie);
    }
    if let [id, ticket] = join {
        builder = builder.join(id.parse()?, ticket);
    }
    let db = builder.open().await?;
    if let Ok(ticket) = db.ticket(Rights::Read).await {
        println!("ticket: {ticket}");
    }
    let interrupted = async { drop(tokio::signal::ctrl_c().await) };
    let server = axum::serve(TcpListener::bind(address).await?, router(&db));
    server.with_graceful_shutdown(interrupted).await?;
    db.close().await;
    Ok(())
}

fn router(db: &Aspen) -> Router {
    Router::new()
        .route("/", post(shorten))
        .route("/{code}", get(follow))
        .route("/{code}/visits", get(visits))
        .with_state(App { db: db.clone(), links: db.table("links") })
}

async fn shorten(State(app): State<App>, url: String) -> Response<String> {
    if !url.parse::<Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https"))) {
        return Err((StatusCode::BAD_REQUEST, "send an http or https URL".to_owned()));
    }
    let link = Link { url, visits: 0 };
    let created = app.db.transact(async |tx| {
        let links = tx.table(&app.links);
        let last = links.scan().reverse().limit(1).try_next().await?;
        let code = last.map_or(1, |(code, _)| code + 1);
        links.put(code, &link).map(|()| code)
    });
    Ok(created.await.map_err(unavailable)?.to_string())
}

async fn follow(State(app): State<App>, Path(code): Path<u64>) -> Response<Redirect> {
    let visited = app.db.transact(async |tx| {
        let links = tx.table(&app.links);
        let Some(mut link) = links.get(code).await? else { return Ok(None) };
        link.visits += 1;
        links.put(code, &link).map(|()| Some(link.url))
    });
    Ok(Redirect::temporary(&visited.await.map_err(unavailable)?.ok_or_else(not_found)?))
}

async fn visits(State(app): State<App>, Path(code): Path<u64>) -> Response<String> {
    let link = app.links.get(code).await.map_err(unavailable)?;
    Ok(link.ok_or_else(not_found)?.visits.to_string())
}

fn unavailable(error: aspen_db::Error) -> (StatusCode, String) {
    (StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}

fn not_found() -> (StatusCode, String) {
    (StatusCode::NOT_FOUND, "no such link".to_owned())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test stops where it fails")]
mod tests {
    use aspen_db::raw::core::runtime;
    use aspen_db::testing::TestCluster;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    async fn serve(db: &Aspen) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        runtime::spawn(axum::serve(listener, router(db)).into_future());
        address
    }

    async fn request(server: SocketAddr, line: &str, body: &str) -> String {
        let mut stream = tokio::net::TcpStream::connect(server).await.unwrap();
        let request = format!("{line} HTTP/1.0\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }

    async fn check([first, second, third]: [SocketAddr; 3]) {
        assert!(request(first, "POST /", "https://example.com/").await.ends_with("\n1"));
        assert!(request(second, "GET /1", "").await.contains("location: https://example.com/"));
        assert!(request(third, "GET /1/visits", "").await.ends_with("\n1"));
        assert!(request(first, "GET /2", "").await.contains(" 404 "));
        assert!(request(first, "POST /", "no URL").await.contains(" 400 "));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn links_work_on_one_node_and_on_three() {
        let dir = tempfile::tempdir().unwrap();
        check([serve(&Aspen::open(dir.path()).await.unwrap()).await; 3]).await;

        let cluster = TestCluster::start(3).await.unwrap();
        let node = async |id| serve(&cluster.node(id).unwrap()).await;
        check([node(1).await, node(2).await, node(3).await]).await;
        cluster.shutdown().await;
    }
}
