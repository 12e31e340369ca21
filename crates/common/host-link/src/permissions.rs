//! The table of what each role may request from another host.

use wire_format::Request;

use crate::identity::Role;
use crate::route::Service;

impl Role {
    /// Whether this role may connect to a service.
    pub fn may_connect(self, service: &Service) -> bool {
        match service {
            Service::Storage { .. } => matches!(self, Role::Instance | Role::Agent | Role::Storage | Role::Backup),
            Service::Proxy { .. } => self == Role::Proxy,
            Service::Tunnel | Service::Heartbeat => self == Role::Gateway,
            // A joining host presents no certificate.
            Service::Join => false,
        }
    }

    /// Whether this role may send a request to a storage node.
    pub fn may_send(self, request: &Request) -> bool {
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
            Service::Tunnel | Service::Heartbeat | Service::Join => Role::Gateway,
        }
    }
}
