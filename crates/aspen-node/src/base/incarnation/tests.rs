#![allow(clippy::unwrap_used, clippy::panic)]

use aspen_core::{GroupId, Lane, PeerHandler, PeerRejection, PeerRequest, TransportError};
use bytes::Bytes;

use super::*;

/// The process that each node's messages reach.
#[derive(Default)]
struct Routes(Mutex<BTreeMap<NodeId, Arc<dyn PeerHandler>>>);

struct Wire(NodeId, Arc<Routes>);

#[async_trait]
impl Transport for Wire {
    async fn call(
        &self,
        node: NodeId,
        _: Lane,
        request: PeerRequest,
        _: Duration,
    ) -> Result<Bytes, TransportError> {
        let handler = self.1.0.lock().get(&node).cloned();
        let handler = handler.ok_or(TransportError::Unreachable { node, detail: "down".into() })?;
        let answer = handler.handle(self.0, request).await;
        answer.map_err(|rejection| TransportError::Rejected { node, rejection })
    }
}

/// Echoes messages, and rejects the rest as every version's Raft host does.
struct Echo;

#[async_trait]
impl PeerHandler for Echo {
    async fn handle(&self, _: NodeId, request: PeerRequest) -> Result<Bytes, PeerRejection> {
        match (request.group, request.kind) {
            (GroupId::META, 1) => Ok(request.payload),
            (GroupId::META, kind) => Err(PeerRejection::Malformed(format!("kind {kind}"))),
            (group, _) => Err(PeerRejection::NoSuchGroup(group)),
        }
    }
}

#[derive(Default)]
struct Directory(Mutex<(Option<Lineage>, Acquaintances)>);

#[async_trait]
impl AcquaintanceSink for Directory {
    async fn save_acquaintances(&self, acquaintances: Acquaintances) -> bool {
        self.0.lock().1 = acquaintances;
        true
    }
}

impl Directory {
    fn copy(&self) -> Arc<Self> {
        Arc::new(Self(Mutex::new(self.0.lock().clone())))
    }

    /// Starts a process that sends by `routes`, and that nobody reaches yet.
    fn start(self: &Arc<Self>, id: u64, address: &str, routes: &Arc<Routes>) -> Process {
        let (mut files, node) = (self.0.lock(), NodeId::new(id));
        let lineage = Lineage::next(files.0.as_ref(), vec![address.to_owned()]);
        files.0 = Some(lineage.clone());
        let wire = Arc::new(Wire(node, routes.clone()));
        Process(IncarnationGuard::new(node, lineage, files.1.clone(), wire, self.clone()))
    }
}

struct Process(Arc<IncarnationGuard>);

impl Process {
    fn listen(self, routes: &Routes) -> Self {
        let handler = GuardedHandler { guard: self.0.clone(), handler: Arc::new(Echo) };
        routes.0.lock().insert(self.0.node, Arc::new(handler));
        self
    }

    async fn reaches(&self, id: u64) -> bool {
        let payload = Bytes::from_static(b"entry");
        let request = PeerRequest { group: GroupId::META, kind: 1, payload: payload.clone() };
        let timeout = Duration::from_secs(1);
        self.0.call(NodeId::new(id), Lane::Consensus, request, timeout).await == Ok(payload)
    }

    fn is_refused(&self) -> bool {
        self.0.refusal().is_some()
    }
}

/// Nodes 1 and 2, which have met.
async fn pair(routes: &Arc<Routes>) -> ([Arc<Directory>; 2], [Process; 2]) {
    let dirs: [Arc<Directory>; 2] = Default::default();
    let nodes = [1, 2].map(|id| dirs[id - 1].start(id as u64, "here", routes).listen(routes));
    assert!(nodes[0].reaches(2).await && nodes[1].reaches(1).await);
    (dirs, nodes)
}

#[tokio::test(start_paused = true)]
async fn the_old_directory_of_a_moved_node_is_refused_for_good() {
    let routes = Arc::default();
    let ([first_dir, old_dir], _) = pair(&routes).await;
    let moved = old_dir.copy().start(2, "there", &routes).listen(&routes);
    assert!(moved.0.may_be_original(NodeId::new(1)));
    assert!(moved.reaches(1).await && !moved.0.may_be_original(NodeId::new(1)));

    let first = first_dir.start(1, "here", &routes).listen(&routes);
    let old = old_dir.start(2, "here", &routes).listen(&routes);
    assert!(!first.reaches(2).await && old.is_refused());
    assert_eq!(first.0.refused_copies(), [NodeId::new(2)]);
    assert!(old_dir.start(2, "here", &Arc::default()).is_refused(), "after a restart");
    let moved = moved.listen(&routes);
    assert!(first.reaches(2).await && moved.reaches(1).await);
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_a_running_node_is_refused() {
    let routes = Arc::default();
    let (dirs, [first, second]) = pair(&routes).await;
    let copy = dirs[1].copy().start(2, "there", &routes);
    assert!(!copy.reaches(1).await && copy.is_refused());
    assert!(second.reaches(1).await && first.reaches(2).await);
}

#[tokio::test(start_paused = true)]
async fn a_process_that_was_cut_off_while_its_copy_took_over_stops() {
    let routes = Arc::default();
    let (dirs, [_first, second]) = pair(&routes).await;
    let copy = dirs[1].copy().start(2, "there", &routes).listen(&routes);
    assert!(copy.reaches(1).await);
    assert!(!second.reaches(1).await && second.is_refused());
}

#[tokio::test(start_paused = true)]
async fn a_copied_cluster_and_its_original_refuse_each_other_and_continue() {
    let (routes, other_routes) = (Arc::default(), Arc::default());
    let (dirs, [first, second]) = pair(&routes).await;
    let [first_copy, second_copy] = [1, 2]
        .map(|id| dirs[id - 1].copy().start(id as u64, "b", &other_routes).listen(&other_routes));
    assert!(first_copy.reaches(2).await);

    let second = second.listen(&other_routes);
    assert!(!first_copy.reaches(2).await);
    // Not even while the original is down.
    routes.0.lock().remove(&NodeId::new(1));
    assert!(!first_copy.reaches(2).await);
    assert!(![&first, &second, &first_copy, &second_copy].iter().any(|it| it.is_refused()));
    assert!(first.reaches(2).await);
}

#[tokio::test(start_paused = true)]
async fn a_peer_without_greetings_is_cut_off_and_reported_once_a_minute() {
    let (routes, old): (Arc<Routes>, _) = (Arc::default(), NodeId::new(2));
    let first = Arc::<Directory>::default().start(1, "here", &routes).listen(&routes);
    let logged_at = || first.0.state.lock().old_version_logged_at;
    routes.0.lock().insert(old, Arc::new(Echo));
    assert!(!first.reaches(2).await);
    let first_report = logged_at();
    assert!(first_report.is_some());

    let handler = GuardedHandler { guard: first.0.clone(), handler: Arc::new(Echo) };
    for is_logged_again in [false, true] {
        runtime::sleep(REPORT_REFUSAL_FOR / 2).await;
        let request = PeerRequest { group: GroupId::META, kind: 1, payload: Bytes::new() };
        let answer = handler.handle(old, request).await;
        assert!(matches!(answer, Err(PeerRejection::Unavailable(_))), "{answer:?}");
        assert_eq!(logged_at() != first_report, is_logged_again);
    }

    let upgraded = Arc::<Directory>::default().start(2, "here", &routes).listen(&routes);
    assert!(upgraded.reaches(1).await && first.reaches(2).await);
}
