//! The services, and their operations, shapes and errors.
//!
//! The tables in `shapes/` are generated from botocore's models. Each line is one of:
//!
//! ```text
//! operation NAME INPUT OUTPUT PATH        "-" stands for no shape
//! error CODE HTTP_STATUS
//! structure NAME [!]MEMBER:SHAPE[:WIRE_NAME]...        "!" marks a required member
//! list NAME ITEM_NAME SHAPE
//! map NAME SHAPE
//! ```

use std::collections::BTreeMap;
use std::sync::OnceLock;

type Name = &'static str;

/// How deeply the structures and lists of a request may be nested.
pub(crate) const DEPTH_MAX: usize = 24;

macro_rules! services {
    ($($constant:ident: $title:literal, $name:literal, $signing_name:literal, $protocol:expr, $invalid_code:literal;)*) => {
        $(
            #[doc = concat!("The model of ", $title, ".")]
            pub static $constant: Model = Model {
                title: $title,
                name: $name,
                signing_name: $signing_name,
                protocol: $protocol,
                invalid_code: $invalid_code,
                text: include_str!(concat!("../shapes/", $name, ".txt")),
                table: OnceLock::new(),
            };
        )*

        /// Every model.
        pub static ALL: &[&Model] = &[$(&$constant),*];
    };
}

services! {
    RDS: "RDS", "rds", "rds", Protocol::Query("http://rds.amazonaws.com/doc/2014-10-31/"), "InvalidParameterValue";
    RDS_DATA: "the Data API", "rds-data", "rds-data", Protocol::Rest, "BadRequestException";
    SECRETS_MANAGER: "Secrets Manager", "secretsmanager", "secretsmanager", Protocol::Json, "InvalidParameterException";
    CLOUDWATCH: "CloudWatch", "cloudwatch", "monitoring",
        Protocol::Query("http://monitoring.amazonaws.com/doc/2010-08-01/"), "InvalidParameterValue";
    PERFORMANCE_INSIGHTS: "Performance Insights", "pi", "pi", Protocol::Json, "InvalidArgumentException";
    AUTOSCALING: "Application Auto Scaling", "application-autoscaling", "application-autoscaling",
        Protocol::Json, "ValidationException";
    EC2: "EC2", "ec2", "ec2", Protocol::Ec2("http://ec2.amazonaws.com/doc/2016-11-15/"), "InvalidParameterValue";
    SNS: "SNS", "sns", "sns", Protocol::Query("http://sns.amazonaws.com/doc/2010-03-31/"), "InvalidParameter";
    IAM: "IAM", "iam", "iam", Protocol::Query("https://iam.amazonaws.com/doc/2010-05-08/"), "InvalidInput";
    LOGS: "CloudWatch Logs", "logs", "logs", Protocol::Json, "InvalidParameterException";
    STS: "STS", "sts", "sts", Protocol::Query("https://sts.amazonaws.com/doc/2011-06-15/"), "InvalidParameterValue";
}

/// One of AWS's services.
pub struct Model {
    /// Its name in prose.
    pub title: Name,
    /// Its name in aws-cli and boto3.
    pub name: Name,
    /// Its name in a signature's scope.
    pub signing_name: Name,
    pub(crate) protocol: Protocol,
    /// Its code for a parameter that cannot be used.
    pub(crate) invalid_code: Name,
    text: Name,
    table: OnceLock<Table>,
}

/// How requests and results are encoded. The two that answer in XML carry their namespace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Protocol {
    Query(Name),
    Ec2(Name),
    Json,
    Rest,
    Cbor,
}

/// An action of a service.
pub struct Operation {
    /// Its name.
    pub name: Name,
    pub(crate) input: Name,
    pub(crate) output: Name,
    pub(crate) path: Name,
}

pub(crate) enum Shape {
    String,
    Boolean,
    Integer,
    Double,
    Timestamp,
    Structure(Vec<Member>),
    List { item_name: Name, item: Name },
    Map(Name),
}

pub(crate) struct Member {
    pub(crate) name: Name,
    pub(crate) wire_name: Name,
    pub(crate) shape: Name,
    pub(crate) is_required: bool,
}

#[derive(Default)]
struct Table {
    operations: BTreeMap<Name, Operation>,
    shapes: BTreeMap<Name, Shape>,
    statuses: BTreeMap<Name, u16>,
}

impl Model {
    /// The operations, in alphabetical order.
    pub fn operations(&self) -> impl Iterator<Item = &Operation> {
        self.table().operations.values()
    }

    /// The operation of this name.
    pub fn operation(&self, name: &str) -> Option<&Operation> {
        self.table().operations.get(name)
    }

    /// The names of an operation's parameters.
    pub fn parameters(&self, operation: &Operation) -> Vec<Name> {
        match self.shape(operation.input) {
            Shape::Structure(members) => members.iter().map(|member| member.name).collect(),
            _ => Vec::new(),
        }
    }

    pub(crate) fn shape(&self, name: Name) -> &Shape {
        &self.table().shapes[name]
    }

    pub(crate) fn status(&self, code: &str) -> Option<u16> {
        self.table().statuses.get(code).copied()
    }

    fn table(&self) -> &Table {
        self.table.get_or_init(|| Table::parse(self.text))
    }
}

impl Table {
    fn parse(text: Name) -> Table {
        let mut table = Table::default();
        table.shapes.extend([
            ("-", Shape::Structure(Vec::new())),
            ("blob", Shape::String),
            ("boolean", Shape::Boolean),
            ("double", Shape::Double),
            ("integer", Shape::Integer),
            ("string", Shape::String),
            ("timestamp", Shape::Timestamp),
        ]);
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            match Vec::from_iter(line.split(' '))[..] {
                ["operation", name, input, output, path] => {
                    table.operations.insert(
                        name,
                        Operation {
                            name,
                            input,
                            output,
                            path,
                        },
                    );
                }
                ["error", code, status] => {
                    table
                        .statuses
                        .insert(code, status.parse().expect("a status is a number"));
                }
                ["structure", name, ref members @ ..] => {
                    let members = members.iter().copied().map(Member::parse).collect();
                    table.shapes.insert(name, Shape::Structure(members));
                }
                ["list", name, item_name, item] => {
                    table.shapes.insert(name, Shape::List { item_name, item });
                }
                ["map", name, value] => {
                    table.shapes.insert(name, Shape::Map(value));
                }
                _ => panic!("a generated table has the line {line:?}"),
            }
        }
        table
    }
}

impl Member {
    fn parse(text: Name) -> Member {
        let (name, rest) = text
            .trim_start_matches('!')
            .split_once(':')
            .expect("a member has a shape");
        let (shape, wire_name) = rest.split_once(':').unwrap_or((rest, name));
        let is_required = text.starts_with('!');
        Member {
            name,
            wire_name,
            shape,
            is_required,
        }
    }
}
