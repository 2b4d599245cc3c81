//! Connections to the members.

use crate::options::Options;
use etcd_client::{Client, Error};

/// One client per closed loop; loops share connections.
pub async fn open(
    options: &Options,
    endpoints: &[String],
    clients: usize,
) -> Result<Vec<Client>, Error> {
    let mut connections = Vec::new();
    for endpoint in endpoints.iter().cycle().take(options.connections_for(clients)) {
        connections.push(Client::connect([endpoint], None).await?);
    }
    Ok(connections.iter().cycle().take(clients).cloned().collect())
}

/// Returns the address of the member that leads.
pub async fn leader(endpoints: &[String]) -> Result<String, Error> {
    for endpoint in endpoints {
        let status = Client::connect([endpoint], None).await?.status().await?;
        if status.header().is_some_and(|header| header.member_id() == status.leader()) {
            return Ok(endpoint.clone());
        }
    }
    Err(Error::InvalidArgs("none of the endpoints leads".to_owned()))
}
