//! The table of what each role may request from another host of its region, and from another region.

use wire_format::Request;

use crate::identity::{Identity, Role};
use crate::refusal::Refusal;
use crate::region::{Members, PeerRegion, split_host};
use crate::route::Service;

impl Identity {
    /// Whether this peer may send a request to a storage node. Another region only reads, and cannot list the volumes.
    pub fn may_send(&self, request: &Request) -> bool {
        if self.region().is_none() {
            return self.role.may_send(request);
        }
        matches!(
            request,
            Request::OpenStream { .. }
                | Request::TellStanding { .. }
                | Request::TellReach { .. }
                | Request::ExportHistory { .. }
        )
    }

    /// Decides whether a verified client of this region may use a service.
    pub(crate) fn authorize_member(&self, service: &Service, members: &Members) -> Result<(), Refusal> {
        if !members.contains_key(&self.host) {
            return Err(Refusal::NotMember(self.host.clone()));
        }
        let refusal = || Refusal::WrongRole(self.role, service.clone());
        self.role.may_connect(service).then_some(()).ok_or_else(refusal)
    }

    /// The same for a client of the region `name`.
    pub(crate) fn authorize_foreign(
        &self,
        service: &Service,
        name: &str,
        region: Option<PeerRegion>,
    ) -> Result<(), Refusal> {
        let region = region.filter(|region| region.cluster == self.cluster);
        let region = region.ok_or_else(|| Refusal::NotPeer(name.to_owned()))?;
        let is_shared = match (self.role, service) {
            // This is how a new host becomes known.
            (Role::Agent, Service::Region) => return Ok(()),
            // The instance decides, because this is how regions learn of admissions and removals.
            (Role::Instance, Service::Global { .. }) => true,
            (Role::Instance, Service::Storage { .. }) => !region.shared_clusters.is_empty(),
            (Role::Proxy, Service::Proxy { cluster }) => region.shared_clusters.contains(cluster),
            _ => return Err(Refusal::WrongRole(self.role, service.clone())),
        };
        if !region.hosts.contains_key(split_host(&self.host).1) {
            return Err(Refusal::NotMember(self.host.clone()));
        }
        is_shared
            .then_some(())
            .ok_or_else(|| Refusal::NotShared(name.to_owned()))
    }
}

impl Role {
    /// Whether this role may connect to a service of its region.
    fn may_connect(self, service: &Service) -> bool {
        match service {
            Service::Storage { .. } => matches!(self, Role::Instance | Role::Agent | Role::Storage | Role::Backup),
            Service::Proxy { .. } => self == Role::Proxy,
            Service::Tunnel | Service::Heartbeat => self == Role::Gateway,
            // A joining host presents no certificate.
            Service::Join => false,
            Service::Global { .. } | Service::Region => false,
        }
    }

    /// Whether this role may send a request to a storage node of its region.
    pub(crate) fn may_send(self, request: &Request) -> bool {
        match self {
            Role::Instance => true,
            // The agent forks, restores and removes volumes, but never writes log.
            Role::Agent => !matches!(request, Request::Append { .. }),
            Role::Storage => matches!(
                request,
                Request::TellStanding { .. } | Request::FetchBatches { .. } | Request::FetchVersions { .. }
            ),
            Role::Backup => matches!(
                request,
                Request::VolumeStatus { .. }
                    | Request::TellReach { .. }
                    | Request::FetchHistory { .. }
                    | Request::ReadFlushes { .. }
            ),
            Role::Gateway | Role::Proxy => false,
        }
    }

    /// The role whose certificate the server of a service must present.
    pub(crate) fn serving(service: &Service) -> Role {
        match service {
            Service::Storage { .. } => Role::Storage,
            Service::Proxy { .. } => Role::Proxy,
            Service::Tunnel | Service::Heartbeat | Service::Join | Service::Global { .. } | Service::Region => {
                Role::Gateway
            }
        }
    }
}
