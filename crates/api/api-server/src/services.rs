//! The AWS services that the API process offers.

use api_service::Action;
use aws_protocol::model::{self, Model};

use crate::sts;

/// A model with the actions that implement it.
pub struct Service {
    /// Its operations and shapes.
    pub model: &'static Model,
    tables: &'static [&'static [Action]],
    /// Actions that another service's crate implements.
    delegated: &'static [Action],
}

/// Every service.
pub static ALL: [Service; 11] = [
    Service::new(&model::RDS, aws_rds::ACTIONS),
    Service::new(&model::RDS_DATA, aws_data::ACTIONS),
    Service {
        delegated: aws_rds::SECRET_ACTIONS,
        ..Service::new(&model::SECRETS_MANAGER, aws_secrets::ACTIONS)
    },
    Service::new(&model::CLOUDWATCH, aws_monitoring::cloudwatch::ACTIONS),
    Service::new(
        &model::PERFORMANCE_INSIGHTS,
        aws_monitoring::performance_insights::ACTIONS,
    ),
    Service::new(&model::AUTOSCALING, aws_rds::AUTOSCALING_ACTIONS),
    Service::new(&model::SNS, aws_monitoring::sns::ACTIONS),
    Service::new(&model::EC2, aws_ec2::ACTIONS),
    Service::new(&model::IAM, &[aws_monitoring::roles::ACTIONS]),
    Service::new(&model::LOGS, &[aws_monitoring::log_groups::ACTIONS]),
    Service::new(&model::STS, &[sts::ACTIONS]),
];

impl Service {
    const fn new(model: &'static Model, tables: &'static [&'static [Action]]) -> Service {
        Service {
            model,
            tables,
            delegated: &[],
        }
    }

    /// The action for an operation of the model. One that no table lists is refused.
    pub fn action(&self, name: &'static str) -> Action {
        self.actions()
            .find(|action| action.name == name)
            .unwrap_or(Action::refused(name, ""))
    }

    fn actions(&self) -> impl Iterator<Item = Action> {
        self.tables.iter().copied().flatten().chain(self.delegated).copied()
    }
}

#[cfg(test)]
mod tests {
    use api_service::Access;

    use super::*;

    #[test]
    fn the_tables_agree_with_the_models() {
        for service in &ALL {
            for action @ Action { name, .. } in service.actions() {
                assert_eq!(
                    service.actions().filter(|other| other.name == name).count(),
                    1,
                    "{name}"
                );
                let known = service.model.parameters(service.model.operation(name).expect(name));
                for parameter in action.accepted() {
                    assert!(known.contains(&parameter), "{name} has no parameter {parameter}");
                }
            }
        }
    }

    #[test]
    fn a_read_only_key_changes_nothing_and_reads_no_secret() {
        let implemented = ALL
            .iter()
            .flat_map(Service::actions)
            .filter(|action| action.handler.is_some());
        for Action { name, .. } in implemented.filter(|action| action.access == Access::Read) {
            assert!(
                ["Describe", "Get", "List"].iter().any(|verb| name.starts_with(verb)),
                "{name}"
            );
            assert!(!name.contains("SecretValue"), "{name}");
        }
    }
}
