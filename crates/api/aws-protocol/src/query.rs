//! Decodes the forms of the Query protocol, such as `Tags.Tag.1.Key=team`, and of its variant for EC2.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde_json::{Map, Number, Value};

use crate::document::OBJECT_BYTES;
use crate::error::{ApiError, Result, abridged};
use crate::model::{DEPTH_MAX, Member, Model, Protocol, Shape};

/// The components of all parameter names in one form. It bounds the memory of the decoded tree.
const COMPONENTS_MAX: usize = 20_000;

/// The parameters of a form, as a tree of the components of their names.
#[derive(Default)]
pub(crate) struct Node {
    value: Option<String>,
    children: BTreeMap<String, Node>,
}

/// The parameters at the top level of a form, and an estimate of the memory of its tree.
pub(crate) fn outline(forms: [&[u8]; 2]) -> Result<(Value, usize)> {
    let (mut strings, mut decoded_bytes) = (Map::new(), 0);
    for parameter in parameters(forms) {
        let (name, value) = parameter?;
        decoded_bytes += name.matches('.').count() * OBJECT_BYTES + 2 * (name.len() + value.len());
        if !name.contains('.') {
            strings.insert(name, value.into());
        }
    }
    Ok((strings.into(), decoded_bytes))
}

/// The names and the values in the query string and the body of one request.
fn parameters(forms: [&[u8]; 2]) -> impl Iterator<Item = Result<(String, String)>> {
    let mut components_count = 0;
    let pairs = forms.into_iter().flat_map(|form| form.split(|byte| *byte == b'&'));
    pairs.filter(|pair| !pair.is_empty()).map(move |pair| {
        let mut halves = pair.splitn(2, |byte| *byte == b'=');
        let name = unescape(halves.next().unwrap_or_default())?;
        let value = unescape(halves.next().unwrap_or_default())?;
        let depth = name.split('.').count();
        components_count += depth;
        if DEPTH_MAX < depth || COMPONENTS_MAX < components_count {
            return Err(malformed(
                "The request has too many parameters, or they are nested too deeply.",
            ));
        }
        Ok((name, value))
    })
}

impl Node {
    /// Parses the query string and the body of one request.
    pub(crate) fn parse(forms: [&[u8]; 2]) -> Result<Node> {
        let mut root = Node::default();
        for parameter in parameters(forms) {
            let (name, value) = parameter?;
            let node = name.split('.').fold(&mut root, |node, component| {
                node.children.entry(component.to_owned()).or_default()
            });
            if node.value.replace(value).is_some() {
                return Err(malformed(format!("The parameter {} is given twice.", abridged(&name))));
            }
        }
        Ok(root)
    }

    /// Removes a parameter of the top level, and returns its value.
    pub(crate) fn take(&mut self, name: &str) -> Option<String> {
        self.children.remove(name)?.value
    }

    /// Interprets the tree as a value of this shape. `path` names it in errors.
    pub(crate) fn decode(self, model: &Model, shape: &'static str, path: &str) -> Result<Value> {
        match model.shape(shape) {
            Shape::Structure(members) => self.structure(model, members, path),
            Shape::List { item_name, item } => {
                let items = self.items(model, item_name, path)?.into_iter();
                items.map(|node| node.decode(model, item, path)).collect()
            }
            Shape::Map(values) => {
                let entry = |mut node: Node| match (node.take("key"), node.children.remove("value")) {
                    (Some(key), Some(value)) if node.children.is_empty() => {
                        Ok((key, value.decode(model, values, path)?))
                    }
                    _ => Err(malformed(format!("Each entry of {path} needs a key and a value."))),
                };
                self.items(model, "entry", path)?.into_iter().map(entry).collect()
            }
            scalar => {
                let text = self.value.filter(|_| self.children.is_empty());
                let value = text.and_then(|text| parse_scalar(scalar, text));
                value.ok_or_else(|| ApiError::invalid(format!("The parameter {path} must be of type {shape}.")))
            }
        }
    }

    fn structure(self, model: &Model, members: &[Member], path: &str) -> Result<Value> {
        let path_of = |name: &str| format!("{path}.{name}").trim_start_matches('.').to_owned();
        let mut decoded = Map::new();
        for (name, node) in self.into_children(path)? {
            // EC2 capitalizes a member's wire name in requests.
            let member = members
                .iter()
                .find(|member| member.wire_name.eq_ignore_ascii_case(&name));
            let member = member.filter(|member| !decoded.contains_key(member.name));
            let member =
                member.ok_or_else(|| malformed(format!("The parameter {} is unknown.", path_of(&abridged(&name)))))?;
            decoded.insert(
                member.name.to_owned(),
                node.decode(model, member.shape, &path_of(member.name))?,
            );
        }
        match members
            .iter()
            .find(|member| member.is_required && !decoded.contains_key(member.name))
        {
            Some(absent) => Err(ApiError::missing(&path_of(absent.name))),
            None => Ok(Value::Object(decoded)),
        }
    }

    /// The items of a list, which are numbered from 1 without gaps.
    fn items(self, model: &Model, item_name: &str, path: &str) -> Result<Vec<Node>> {
        let misnumbered = || {
            malformed(format!(
                "The items of the list {path} must be numbered from 1, without gaps."
            ))
        };
        let mut numbered = self.into_children(path)?;
        if !numbered.is_empty() && !matches!(model.protocol, Protocol::Ec2(_)) {
            let named = numbered.remove(item_name).or_else(|| numbered.remove("member"));
            let named = named.filter(|_| numbered.is_empty());
            let named =
                named.ok_or_else(|| malformed(format!("The items of {path} are named {path}.{item_name}.N.")))?;
            numbered = named.into_children(path)?;
        }
        (1..=numbered.len())
            .map(|number| numbered.remove(&number.to_string()).ok_or_else(misnumbered))
            .collect()
    }

    /// Clients write an empty list as `Name=`.
    fn into_children(self, path: &str) -> Result<BTreeMap<String, Node>> {
        match self.value.as_deref() {
            None | Some("") => Ok(self.children),
            Some(_) => Err(malformed(format!("The parameter {path} is not a single value."))),
        }
    }
}

fn parse_scalar(shape: &Shape, text: String) -> Option<Value> {
    Some(match shape {
        Shape::Boolean => text.to_ascii_lowercase().parse::<bool>().ok()?.into(),
        Shape::Integer => text.parse::<i64>().ok()?.into(),
        Shape::Double => Number::from_f64(text.parse().ok()?)?.into(),
        Shape::Timestamp => text.parse::<Timestamp>().ok()?.to_string().into(),
        _ => text.into(),
    })
}

/// Invalid UTF-8 is refused, because a replacement character would silently change a name or a password.
fn unescape(escaped: &[u8]) -> Result<String> {
    let spaced = Vec::from_iter(escaped.iter().map(|&byte| if byte == b'+' { b' ' } else { byte }));
    String::from_utf8(percent_encoding::percent_decode(&spaced).collect())
        .map_err(|_| malformed("The request is not UTF-8."))
}

fn malformed(message: impl Into<String>) -> ApiError {
    ApiError::new("MalformedQueryString", message)
}
