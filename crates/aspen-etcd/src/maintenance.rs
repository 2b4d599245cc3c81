//! The Cluster, Maintenance and health services.

use aspen_core::etcd::Keys;
use aspen_core::{InvalidRequest, KeyRange, Revision};
use prost::Message;

use crate::error::{Error, Result};
use crate::gateway::in_time;
use crate::kv::{Pages, View};
use crate::proto::{
    AlarmAction, AlarmMember, AlarmRequest, AlarmResponse, AlarmType, Empty, HashRequest,
    HashResponse, HeaderOnly, HealthCheckResponse, KeyValue, MemberListRequest, MemberListResponse,
    MoveLeaderRequest, ServingStatus, StatusResponse, signed,
};
use crate::{ETCD_VERSION, Gateway};

/// How many alarms clients may raise. Every node keeps them in memory.
const ALARMS_MAX: usize = 64;

impl AlarmMember {
    pub(crate) fn name(&self) -> &'static str {
        AlarmType::NAMES.get(self.alarm as usize).unwrap_or(&"UNKNOWN")
    }
}

impl Gateway {
    /// Lists the members. Needs no majority unless the request is linearizable.
    pub(crate) async fn member_list(
        &self,
        request: MemberListRequest,
    ) -> Result<MemberListResponse> {
        self.local_state().await?;
        if request.linearizable {
            self.refresh_cluster().await?;
        }
        let header = self.header(Revision::ZERO);
        Ok(MemberListResponse { header, members: self.backend.members() })
    }

    /// Returns this member's status. Needs no majority.
    pub async fn status(&self, _: Empty) -> Result<StatusResponse> {
        let (mut status, state) = (self.backend.status().await, self.state_now());
        status.errors.extend((status.leader == 0).then(|| Error::NO_LEADER.to_string()));
        status.errors.extend(state.err().map(|error| error.to_string()));
        let describe = |it: AlarmMember| format!("memberID:{} alarm:{} ", it.member_id, it.name());
        status.errors.extend(self.alarms().into_iter().map(describe));
        Ok(StatusResponse { header: self.current_header(), version: ETCD_VERSION.into(), ..status })
    }

    /// Lists, raises or clears alarms.
    pub async fn alarm(&self, request: AlarmRequest) -> Result<AlarmResponse> {
        let AlarmRequest { action, member_id, alarm: kind } = request;
        if !(0..=AlarmAction::DEACTIVATE).contains(&action)
            || !(0..=AlarmType::CORRUPT).contains(&kind)
        {
            return Err(Error::invalid("unknown alarm action or type"));
        }
        self.refresh_cluster().await?;
        let (alarm, raised) = (AlarmMember { member_id, alarm: kind }, self.backend.alarms());
        let alarms = match action {
            AlarmAction::GET => {
                let is_wanted = |it: &AlarmMember| kind == AlarmType::NONE || kind == it.alarm;
                self.alarms().into_iter().filter(is_wanted).collect()
            }
            AlarmAction::ACTIVATE if kind != AlarmType::NONE => {
                InvalidRequest::check_limit("ALARMS_MAX", ALARMS_MAX, raised.len() + 1)?;
                self.set_alarm(alarm, true).await?
            }
            _ if raised.contains(&alarm) => self.set_alarm(alarm, false).await?,
            _ => Vec::new(),
        };
        Ok(AlarmResponse { header: self.current_header(), alarms })
    }

    async fn set_alarm(&self, alarm: AlarmMember, is_raised: bool) -> Result<Vec<AlarmMember>> {
        in_time(self.backend.set_alarm(&alarm, is_raised)).await?;
        self.refresh_cluster().await?;
        Ok(vec![alarm])
    }

    /// Returns the raised alarms, and one for this node while its disk is full.
    pub(crate) fn alarms(&self) -> Vec<AlarmMember> {
        let mut alarms = self.backend.alarms();
        let own = AlarmMember { member_id: self.backend.ids().1, alarm: AlarmType::NOSPACE };
        alarms.extend((self.backend.is_disk_full() && !alarms.contains(&own)).then_some(own));
        alarms
    }

    /// Refuses a request that an alarm forbids.
    pub(crate) fn check_alarms(&self, stores: bool) -> Result<()> {
        self.alarms().iter().try_for_each(|alarm| match alarm.alarm {
            AlarmType::CORRUPT => Err(Error::CORRUPT),
            AlarmType::NOSPACE if stores => Err(Error::NO_SPACE),
            _ => Ok(()),
        })
    }

    /// Returns a checksum of the local replica's keys at a revision.
    pub async fn hash(&self, request: HashRequest) -> Result<HashResponse> {
        let state = self.local_state().await?;
        let at = View::new(self, state).resolve(request.revision)?;
        let mut pages = Pages::new(Keys::Range(KeyRange::all()), at, true);
        let mut hash = crc32fast::Hasher::new();
        // Clients take 0, the checksum of no bytes, for a missing one.
        hash.update(b"keys");
        while let Some(page) = pages.next(self, usize::MAX).await? {
            page.into_iter().for_each(|entry| hash.update(&KeyValue::from(entry).encode_to_vec()));
        }
        let is_compacted = state.horizon > Revision::ZERO;
        Ok(HashResponse {
            header: self.header(state.revision),
            hash: hash.finalize(),
            compact_revision: if is_compacted { signed(state.horizon.next()) } else { -1 },
            hash_revision: signed(at),
        })
    }

    /// Transfers the leadership of the keyspace.
    pub async fn move_leader(&self, request: MoveLeaderRequest) -> Result<HeaderOnly> {
        in_time(self.backend.move_leader(request.target_id)).await?;
        Ok(HeaderOnly::default())
    }

    /// Answers gRPC's health check.
    pub(crate) async fn health_check(&self, _: Empty) -> Result<HealthCheckResponse> {
        let serves = self.state_now().is_ok();
        let status = if serves { ServingStatus::SERVING } else { ServingStatus::NOT_SERVING };
        Ok(HealthCheckResponse { status })
    }
}
