//! Validates a request, and expands it to a tree of fields without fragments, directives and variables.

use crate::catalog::Api;
use crate::input::{Input, Members};
use crate::limits::{
    ALIAS_BYTES_MAX, ALIASES_MAX, DEFINITIONS_MAX, DEPTH_MAX, ERRORS_MAX, INTROSPECTION_ALIASES_MAX,
    REQUEST_BYTES_MAX, SELECTIONS_MAX, TOKENS_MAX, VARIABLES_WEIGHT_MAX, check,
};
use crate::model::NODE_ID;
use crate::order::NodeId;
use crate::wire::ExecuteRequest;
use crate::{Result, bad_request, widening};
use apollo_compiler::collections::IndexMap;
use apollo_compiler::executable::{self, OperationType, Selection, SelectionSet};
use apollo_compiler::parser::Parser;
use apollo_compiler::request::{RequestError, coerce_variable_values};
use apollo_compiler::response::{GraphQLError, JsonMap};
use apollo_compiler::validation::{Valid, WithErrors};
use apollo_compiler::{ExecutableDocument, Name, Schema, introspection};
use std::collections::{BTreeSet, HashSet};

pub(crate) struct Operation {
    pub kind: OperationType,
    pub root: Field,
    /// The results of `__schema` and `__type`.
    pub introspected: JsonMap,
    /// The types of all its fields.
    pub types: BTreeSet<Name>,
}

pub(crate) struct Field {
    /// Its alias, or else its name.
    pub key: Name,
    pub name: Name,
    pub arguments: Input,
    /// The concrete type of its value, or of the elements of that.
    pub type_name: Name,
    pub fields: Vec<Field>,
}

impl Field {
    pub(crate) fn named(&self, name: &'static str) -> impl Iterator<Item = &Self> {
        self.fields.iter().filter(move |field| field.name == name)
    }
}

/// The errors of a request that cannot begin.
pub(crate) struct Invalid(pub Vec<GraphQLError>);

impl<T> From<WithErrors<T>> for Invalid {
    fn from(WithErrors { errors, .. }: WithErrors<T>) -> Self {
        Self(errors.iter().take(ERRORS_MAX).map(|error| error.to_json()).collect())
    }
}

impl From<ebla_client::Error> for Invalid {
    fn from(error: ebla_client::Error) -> Self {
        let mut told = GraphQLError::new(error.message(), None, &Default::default());
        told.extensions.insert("reason", error.reason().as_str().into());
        Self(vec![told])
    }
}

impl Operation {
    pub(crate) fn new(api: &Api, request: &ExecuteRequest) -> Result<Self, Invalid> {
        check(request.query.len() + request.variables.len(), REQUEST_BYTES_MAX, "bytes")?;
        let mut parser = Parser::new().recursion_limit(DEPTH_MAX).token_limit(TOKENS_MAX);
        let parsed = parser.parse_ast(&request.query, "query");
        check(parser.recursion_reached(), DEPTH_MAX, "levels")?;
        check(parser.tokens_reached(), TOKENS_MAX, "tokens")?;
        let parsed = parsed?;
        check(parsed.definitions.len(), DEFINITIONS_MAX, "fragments and operations")?;
        let (schema, document) = match parsed.to_executable_validate(&api.schema) {
            Ok(document) => (&*api.schema, document),
            Err(errors) => api
                .opaque_schema()
                .and_then(|schema| Some((schema, parsed.to_executable_validate(schema).ok()?)))
                .ok_or_else(|| Invalid::from(errors))?,
        };

        let invalid = |error: RequestError| Invalid(vec![error.to_graphql_error(&document.sources)]);
        let operation = document.operations.get(request.operation_name.as_deref()).map_err(invalid)?;
        let malformed =
            |error| bad_request(format!("the variables are malformed ({error}): send a JSON object"));
        let given = serde_json::from_str(&request.variables).map_err(malformed)?;
        // Coercion copies a value at each of its levels, and rounds numbers.
        let exact = Input::from_json(request.variables.trim()).map_err(malformed)?;
        check(exact.weight(0), VARIABLES_WEIGHT_MAX, "values in variables, each counted with its depth")?;
        let coerced = coerce_variable_values(schema, operation, &given).map_err(invalid)?;
        let defaults = operation
            .variables
            .iter()
            .filter_map(|it| Some((it.name.as_str(), &**it.default_value.as_ref()?)));
        let mut variables = Input::object(defaults, &Members::new())?.members().clone();
        variables.extend(exact.members().clone());
        let declared = operation.variables.iter().map(|it| {
            (it.name.to_string(), variables.get(it.name.as_str()).cloned().unwrap_or_else(widening::missing))
        });
        let declared = declared.collect();

        let mut expansion =
            Expansion { api, schema, document: &document, variables, declared, used: Used::default() };
        let name = operation.object_type();
        let fields = expansion.fields(vec![&operation.selection_set], name, 0)?;
        let mut introspected = JsonMap::new();
        if expansion.used.types.iter().any(|name| name.starts_with("__")) {
            introspection::check_max_depth(&document, operation).map_err(invalid)?;
            let implementers = schema.implementers_map();
            let response =
                introspection::partial_execute(schema, &implementers, &document, operation, &coerced)
                    .map_err(invalid)?;
            introspected =
                response.data.filter(|_| response.errors.is_empty()).ok_or(Invalid(response.errors))?;
        }
        let root = Field {
            key: name.clone(),
            name: name.clone(),
            arguments: Input::Null,
            type_name: name.clone(),
            fields,
        };
        Ok(Self { kind: operation.operation_type, root, introspected, types: expansion.used.types })
    }
}

struct Expansion<'a> {
    api: &'a Api,
    schema: &'a Valid<Schema>,
    document: &'a ExecutableDocument,
    variables: Members,
    /// The same, with a marker for each that has no value.
    declared: Members,
    used: Used,
}

#[derive(Default)]
struct Used {
    selections: usize,
    aliases: usize,
    introspection_aliases: usize,
    argument_bytes: usize,
    types: BTreeSet<Name>,
}

impl<'a> Expansion<'a> {
    /// `CollectFields` of the specification.
    fn fields(&mut self, sets: Vec<&'a SelectionSet>, type_name: &Name, depth: usize) -> Result<Vec<Field>> {
        check(depth, DEPTH_MAX, "levels")?;
        let mut open: Vec<_> = sets.into_iter().flat_map(|set| &set.selections).rev().collect();
        let (mut groups, mut visited) = (IndexMap::<_, Vec<_>>::default(), HashSet::new());
        while let Some(selection) = open.pop() {
            self.used.selections += 1;
            check(self.used.selections, SELECTIONS_MAX, "fields and fragment spreads")?;
            let set = match selection {
                _ if self.is_skipped(selection) => continue,
                Selection::Field(field) => {
                    groups.entry(field.response_key()).or_default().push(&**field);
                    continue;
                }
                Selection::InlineFragment(fragment) => &fragment.selection_set,
                Selection::FragmentSpread(spread) if !visited.insert(&spread.fragment_name) => continue,
                Selection::FragmentSpread(spread) => {
                    &self.document.fragments[&spread.fragment_name].selection_set
                }
            };
            if set.ty == *type_name || self.schema.is_subtype(&set.ty, type_name) {
                open.extend(set.selections.iter().rev());
            }
        }
        groups.values().map(|group| self.field(group, type_name, depth)).collect()
    }

    fn is_skipped(&self, selection: &Selection) -> bool {
        let is_true = |name| {
            let condition = selection.directives().get(name)?.specified_argument_by_name("if")?;
            Some(Input::from_literal(condition, &self.variables).ok()??.text() == Some("true"))
        };
        is_true("skip") == Some(true) || is_true("include") == Some(false)
    }

    fn check_filter(&self, mutation: &executable::Field) -> Result<()> {
        if let Some(argument) = mutation.arguments.iter().find(|it| it.name == "filter")
            && let Some(filter) = Input::from_literal(&argument.value, &self.declared)?
            && let Some(entity) = self.api.model.of_type(&mutation.selection_set.ty)
            && widening::is_widened(entity, &filter)
        {
            return Err(bad_request(format!(
                "a missing value would widen the filter of {}: give each variable a value and each part a test, or leave out `filter` to mean all rows",
                mutation.name
            )));
        }
        Ok(())
    }

    /// Merges the fields of one key. Validation has shown that they have the same name and arguments.
    fn field(&mut self, group: &[&'a executable::Field], parent: &Name, depth: usize) -> Result<Field> {
        let (first, used) = (group[0], &mut self.used);
        if let Some(alias) = &first.alias {
            check(alias.len(), ALIAS_BYTES_MAX, "bytes in an alias")?;
            used.aliases += 1;
            used.introspection_aliases +=
                usize::from(parent.starts_with("__") || first.selection_set.ty.starts_with("__"));
            check(used.aliases, ALIASES_MAX, "aliases")?;
            check(used.introspection_aliases, INTROSPECTION_ALIASES_MAX, "aliases in introspection")?;
        }
        let arguments =
            Input::object(first.arguments.iter().map(|it| (it.name.as_str(), &*it.value)), &self.variables)?;
        let mut left = REQUEST_BYTES_MAX - used.argument_bytes;
        used.argument_bytes = arguments.charge(&mut left).map_or(usize::MAX, |()| REQUEST_BYTES_MAX - left);
        check(used.argument_bytes, REQUEST_BYTES_MAX, "bytes of arguments")?;
        for declared in &first.definition.arguments {
            if arguments
                .members()
                .get(declared.name.as_str())
                .is_some_and(|it| !it.fits(&declared.ty, self.schema))
            {
                return Err(bad_request(format!(
                    "a variable does not fit its place in `{}`: check its type and value",
                    declared.name
                )));
            }
        }
        let mut type_name = first.selection_set.ty.clone();
        if type_name == "Node"
            && let Some(entity) = self.api.table(&NodeId::parse(arguments.get(NODE_ID))?.table)
        {
            type_name = Name::new_unchecked(&entity.name);
        }
        used.types.insert(type_name.clone());
        if parent == "Mutation" {
            self.check_filter(first)?;
        }
        let fields =
            self.fields(group.iter().map(|it| &it.selection_set).collect(), &type_name, depth + 1)?;
        // Each table implements `Node`, so the result would be quadratic.
        if parent == "__Type"
            && first.name == "interfaces"
            && fields.iter().any(|it| it.name == "possibleTypes")
        {
            return Err(bad_request("`possibleTypes` is not offered below `interfaces`: ask the type Node"));
        }
        Ok(Field {
            key: first.response_key().clone(),
            name: first.name.clone(),
            arguments,
            type_name,
            fields,
        })
    }
}
