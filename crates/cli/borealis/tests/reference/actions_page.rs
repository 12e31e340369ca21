//! `docs/reference/aws-actions.md`: generated from the tables that dispatch the requests.

use std::collections::BTreeMap;

use api_server::services::{self, Service};
use api_service::{Access, Action};

const INTRODUCTION: &str = "\
# AWS actions

*`cargo xtask cli` generates this page from the tables that dispatch the requests, and a test keeps it current.*

An action **works** as on AWS, **differs** as described, or is **refused** with `UnsupportedOperation`. A request that sets an unsupported
parameter to anything but false, zero or an empty value is refused. A parameter that is **only recorded** has no effect here, and
descriptions return it. A read-only key may call the actions marked with †. Actions of SNS, EC2, IAM, CloudWatch Logs
and STS that are not listed are refused with `InvalidAction`. [The AWS API](../aws/api.md) explains how to connect.
";

fn section(service: &Service) -> String {
    let mut text = format!(
        "\n## {}\n\n| Action | Support | Only recorded | Unsupported parameters |\n|---|---|---|---|\n",
        service.model.name
    );
    let mut refused: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for operation in service.model.operations() {
        let action @ Action {
            name,
            access,
            recorded,
            handler,
            note,
            ..
        } = service.action(operation.name);
        if handler.is_none() {
            refused.entry(note.unwrap_or_default()).or_default().push(name);
            continue;
        }
        let mut unsupported = service.model.parameters(operation);
        unsupported.retain(|known| !action.accepted().any(|accepted| accepted == *known));
        let recorded = Vec::from_iter(recorded.split_whitespace()).join(", ");
        let mark = if access == Access::Read { " †" } else { "" };
        let support = note.map_or("Works".to_owned(), |note| format!("Differs. {note}"));
        text += &format!(
            "| `{name}`{mark} | {support} | {recorded} | {} |\n",
            unsupported.join(", ")
        );
    }
    if !refused.is_empty() {
        text += "\n| Refused actions | Reason |\n|---|---|\n";
    }
    for (reason, names) in refused.into_iter().rev() {
        let reason = if reason.is_empty() {
            "Borealis does not have these features."
        } else {
            reason
        };
        text += &format!("| `{}` | {reason} |\n", names.join("`, `"));
    }
    text
}

#[test]
fn the_reference_has_every_action() {
    let sections: String = services::ALL.iter().map(section).collect();
    crate::cli_page::check("aws-actions.md", &format!("{INTRODUCTION}{sections}"));
}
