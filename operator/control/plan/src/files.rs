//! Reads the objects of files, folders and standard input. Whatever it leaves out, it names or counts.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{self, Read},
    path::{Path, PathBuf},
    sync::Arc,
};

use quorumail_crds::condition::reason;
use quorumail_dev::{
    check::is_known_kind,
    resources::{MAX_FILE, MAX_OBJECTS, is_ours, is_resource_file, mistyped},
    yaml,
};
use serde_json::Value;

use crate::{
    generators,
    report::{Finding, cause},
    resource::{Id, NAMESPACE, SECRET, text},
};

/// The path that means standard input.
pub const STANDARD_INPUT: &str = "-";
const KUSTOMIZATION_FILES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];
/// The fields of a kustomization that are followed here, or that change no Quorumail resource.
#[rustfmt::skip]
const PLAIN_FIELDS: [&str; 11] = [
    "apiVersion", "kind", "metadata", "resources", "bases", "namespace",
    "secretGenerator", "configMapGenerator", "generatorOptions", "images", "sortOptions",
];
/// Folders within each other.
const MAX_DEPTH: usize = 32;

#[derive(Debug)]
pub(crate) struct SourceFile {
    pub(crate) name: String,
    pub(crate) text: String,
    /// Whether a kustomization lists it.
    pub(crate) is_kustomized: bool,
}

/// A node of a file.
#[derive(Debug, Clone)]
pub(crate) struct Place {
    pub(crate) file: Arc<SourceFile>,
    /// From zero.
    pub(crate) document: usize,
    /// Such as `items[2].spec`; empty for the document.
    pub(crate) path: String,
}

impl Place {
    pub(crate) fn below(&self, field: &str) -> Self {
        let separator = if self.path.is_empty() || field.is_empty() { "" } else { "." };
        Self { path: format!("{}{separator}{field}", self.path), ..self.clone() }
    }
}

/// An object that has not been validated.
#[derive(Clone)]
pub(crate) struct Object {
    pub(crate) id: Id,
    pub(crate) value: Value,
    pub(crate) place: Option<Place>,
}

/// The content of some paths.
#[derive(Default)]
pub struct Files {
    /// Those of Quorumail, in the order in which they are written.
    pub(crate) objects: Vec<Object>,
    /// The Secrets and Namespaces. They also count as skipped.
    pub(crate) context: Vec<Object>,
    pub(crate) skipped: BTreeMap<String, usize>,
    pub(crate) findings: Vec<Finding>,
    pub(crate) notes: Vec<String>,
    /// Files in the folders that are not read because of their extension.
    pub(crate) other_files: Vec<String>,
    /// Whether objects may be missing because something could not be read.
    pub(crate) is_incomplete: bool,
    /// Objects of any kind.
    pub(crate) count: usize,
    /// The folders that are being read, outermost first.
    ancestors: Vec<PathBuf>,
}

/// How a file came to be read.
#[derive(Clone, Copy, Default)]
struct Context<'a> {
    /// It merely lies in a folder, and may be meant for another program.
    is_discovered: bool,
    /// A kustomization lists it.
    is_kustomized: bool,
    /// That of the outermost kustomization that sets one.
    namespace: Option<&'a str>,
}

impl Files {
    /// Reads files, folders with their subfolders, and standard input.
    pub fn read(paths: &[PathBuf]) -> Self {
        let mut files = Self::default();
        for path in paths {
            let before = (files.count, files.findings.len());
            let name = if path == Path::new(STANDARD_INPUT) {
                files.read_stream("standard input", Ok(io::stdin().lock()), Context::default());
                "standard input".to_owned()
            } else {
                files.read_path(path, Context::default());
                path.display().to_string()
            };
            if before.0 == files.count && !files.is_incomplete {
                files.findings.truncate(before.1);
                files.unreadable(
                    &name,
                    "contains no objects; if a command wrote it, check whether that failed",
                );
            }
        }
        files
    }

    /// The namespaces that the objects name, as their own or as that of their MailCluster.
    pub(crate) fn namespaces(&self) -> BTreeSet<&str> {
        let all = self.objects.iter().flat_map(|object| {
            [object.id.namespace.as_str(), text(&object.value["spec"]["clusterRef"]["namespace"])]
        });
        all.filter(|namespace| !namespace.is_empty()).collect()
    }

    fn report(&mut self, name: &str, finding: Finding) {
        self.findings.push(Finding { file: Some(name.to_owned()), ..finding });
    }

    fn unreadable(&mut self, name: &str, message: &str) {
        self.is_incomplete = true;
        self.report(name, Finding::error(cause::UNREADABLE, message));
    }

    fn unreadable_at(&mut self, place: &Place, message: &str) {
        self.is_incomplete = true;
        self.findings.push(Finding::error(cause::UNREADABLE, message).at(Some(place), ""));
    }

    fn read_path(&mut self, path: &Path, context: Context<'_>) {
        let is_kustomization = KUSTOMIZATION_FILES.iter().any(|name| path.ends_with(name)) && path.is_file();
        let folder = match path.parent().filter(|_| is_kustomization) {
            Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
            Some(parent) => parent,
            None if path.is_dir() => path,
            None => return self.read_stream(&path.display().to_string(), fs::File::open(path), context),
        };
        let (name, real) = (folder.display().to_string(), folder.canonicalize().unwrap_or_default());
        if self.ancestors.contains(&real) || self.ancestors.len() >= MAX_DEPTH {
            return self.unreadable(&name, "the folder includes itself, or is nested too deeply");
        }
        self.ancestors.push(real);
        if let Err(error) = self.read_folder(folder, context) {
            self.unreadable(&name, &error);
        }
        self.ancestors.pop();
    }

    fn read_folder(&mut self, folder: &Path, context: Context<'_>) -> Result<(), String> {
        if folder.join("Chart.yaml").exists() {
            let command = format!("helm template {} | quorumail plan -f -", folder.display());
            return Err(format!("is a Helm chart, which must be rendered first: {command}"));
        }
        let entries = fs::read_dir(folder).and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
        let mut entries: Vec<PathBuf> = entries.map_err(|error| format!("failed to read: {error}"))?;
        entries
            .retain(|entry| !entry.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b".")));
        entries.sort();
        if let Some(file) =
            KUSTOMIZATION_FILES.iter().map(|name| folder.join(name)).find(|file| file.exists())
        {
            if let Err(error) = self.follow(&file, folder, &entries, context) {
                self.unreadable(&file.display().to_string(), &error);
            }
            return Ok(());
        }
        for entry in entries {
            if entry.is_dir() || (is_resource_file(&entry) && (entry.is_file() || !entry.exists())) {
                self.read_path(&entry, Context { is_discovered: true, ..context });
            } else {
                self.other_files.push(entry.display().to_string());
            }
        }
        Ok(())
    }

    /// Reads the resources of a kustomization that only lists them and sets their namespace.
    fn follow(
        &mut self,
        file: &Path,
        folder: &Path,
        entries: &[PathBuf],
        outer: Context<'_>,
    ) -> Result<(), String> {
        let source = yaml::decode(&read(fs::File::open(file))?).map_err(|error| error.to_string())?;
        let kustomization = yaml::documents(&source).into_iter().next().transpose();
        let kustomization = kustomization.map_err(|error| error.to_string())?.unwrap_or_default();
        let needs_build = |what: &str| {
            format!(
                "{what}, which needs kustomize: kustomize build {} | quorumail plan -f -",
                folder.display()
            )
        };
        let mut fields = kustomization.as_object().into_iter().flat_map(|fields| fields.keys());
        if let Some(field) = fields.find(|field| !PLAIN_FIELDS.contains(&field.as_str())) {
            return Err(needs_build(&format!("uses {field}")));
        }
        let names = ["bases", "resources"].into_iter().filter_map(|field| kustomization[field].as_array());
        let namespace = outer.namespace.or(kustomization["namespace"].as_str());
        let context = Context { is_discovered: false, is_kustomized: true, namespace };
        let mut listed = BTreeSet::new();
        for name in names.flatten().map(text) {
            let path = folder.join(name);
            if !path.exists() && (name.contains(':') || name.starts_with("github.com/")) {
                return Err(needs_build("has a remote resource"));
            }
            match confined(folder, name) {
                Ok(path) => self.read_path(&path, context),
                Err(error) => self.unreadable(&file.display().to_string(), &error),
            }
            listed.insert(path);
        }
        let source =
            Arc::new(SourceFile { name: file.display().to_string(), text: source, is_kustomized: true });
        for (index, generator) in
            kustomization["secretGenerator"].as_array().into_iter().flatten().enumerate()
        {
            let place =
                Place { file: Arc::clone(&source), document: 0, path: format!("secretGenerator[{index}]") };
            if ["merge", "replace"].contains(&text(&generator["behavior"])) {
                // It then counts among the Secrets that are not checked.
                self.context.retain(|one| one.id.kind != SECRET || generator["name"] != one.id.name);
                continue;
            }
            let read_file = |name: &str| {
                read(fs::File::open(confined(folder, name)?)).map_err(|error| format!("{name}: {error}"))
            };
            match generators::secret(generator, &kustomization["generatorOptions"], read_file) {
                Ok(secret) => self.take(secret, place, context),
                Err(error) => self.unreadable_at(&place, &error),
            }
        }
        for entry in entries.iter().filter(|entry| is_resource_file(entry) && entry.is_file()) {
            if entry != file
                && !listed.contains(entry)
                && !Self::read(std::slice::from_ref(entry)).objects.is_empty()
            {
                let message = format!("is not applied, because {} does not list it", file.display());
                self.report(&entry.display().to_string(), Finding::warning(cause::NOT_APPLIED, message));
            }
        }
        Ok(())
    }

    fn read_stream(&mut self, name: &str, stream: io::Result<impl Read>, context: Context<'_>) {
        let decoded = read(stream).and_then(|bytes| {
            Ok((yaml::decode(&bytes).map_err(|error| error.to_string())?, yaml::is_utf16(&bytes)))
        });
        let (text, is_utf16) = match decoded {
            Ok(decoded) => decoded,
            Err(error) => return self.unreadable(name, &error),
        };
        let truncated =
            "is UTF-16, of which kustomize and Flux read only the first document; save it as UTF-8";
        if is_utf16 && context.is_kustomized {
            return self.unreadable(name, truncated);
        }
        self.notes.extend(is_utf16.then(|| format!("{name} {truncated}.")));
        let file = Arc::new(SourceFile { name: name.to_owned(), text, is_kustomized: context.is_kustomized });
        let before = (self.count, self.findings.len());
        for (document, parsed) in yaml::documents(&file.text).into_iter().enumerate() {
            let place = Place { file: Arc::clone(&file), document, path: String::new() };
            match parsed {
                Ok(Value::Null) => {}
                Ok(value) => self.take(value, place, context),
                Err(error) if file.text.contains("{{") => {
                    let hint = "if this is a template, render it first, as in helm template CHART | quorumail plan -f -";
                    self.unreadable_at(&place, &format!("{error}; {hint}"));
                }
                Err(error) => self.unreadable_at(&place, &error.to_string()),
            }
        }
        if before == (self.count, self.findings.len()) {
            self.report(name, Finding::warning(cause::NOT_APPLIED, "contains no objects"));
        }
    }

    fn take(&mut self, mut value: Value, place: Place, context: Context<'_>) {
        // As for kubectl, its items make an object a list, whatever its kind.
        if let Some(items) = value.get_mut("items").and_then(Value::as_array_mut).map(std::mem::take) {
            let item_kind = text(&value["kind"]).strip_suffix("List").unwrap_or_default();
            for (index, mut item) in items.into_iter().enumerate() {
                // The items of a typed list, such as a MailboxList, may omit their type.
                if let Some(fields) = item.as_object_mut().filter(|_| !item_kind.is_empty()) {
                    fields.entry("apiVersion").or_insert_with(|| value["apiVersion"].clone());
                    fields.entry("kind").or_insert_with(|| item_kind.into());
                }
                self.take(item, place.below(&format!("items[{index}]")), context);
            }
            return;
        }
        let has_sops = value.as_object_mut().and_then(|fields| fields.remove("sops")).is_some();
        let is_encrypted = |part: &Value| has_sops && part.to_string().contains("ENC[");
        let (version, mut id) = (text(&value["apiVersion"]), Id::of(&value));
        if is_encrypted(&value["kind"]) && value.get("spec").is_none() {
            return self.skip("SOPS-encrypted");
        }
        if is_encrypted(&value["kind"]) || (is_ours(version) && is_encrypted(&value)) {
            return self.unreadable_at(&place, "is encrypted with SOPS; pass the output of sops --decrypt");
        }
        if id.kind.is_empty() || id.kind == "List" {
            let is_manifest =
                ["apiVersion", "metadata", "spec"].iter().any(|field| value.get(field).is_some());
            return if is_manifest || !context.is_discovered {
                self.unreadable_at(
                    &place,
                    "is not a Kubernetes object: it needs a kind, and a List needs items",
                );
            } else {
                let finding =
                    Finding::warning(cause::NOT_APPLIED, "is skipped: it is not a Kubernetes object");
                self.findings.push(finding.at(Some(&place), ""));
            };
        }
        if let Some(namespace) = context.namespace {
            id = Id::new(&id.kind, namespace, if id.kind == NAMESPACE { namespace } else { &id.name });
        }
        if is_ours(version) && is_known_kind(&id.kind) {
            self.count += 1;
            if self.objects.len() < MAX_OBJECTS {
                self.objects.push(Object { id, value, place: Some(place) });
            } else if !self.is_incomplete {
                self.unreadable_at(&place, &format!("there are more than {MAX_OBJECTS} resources"));
            }
        } else if version == "v1" && [SECRET, NAMESPACE].contains(&id.kind.as_str()) {
            self.skip(&id.kind);
            self.context.push(Object { id, value, place: Some(place) });
        } else if let Some(problem) = mistyped(version, &id.kind) {
            self.is_incomplete = true;
            self.findings
                .push(Finding::error(reason::INVALID_SPEC, problem).about(&id).at(Some(&place), "kind"));
        } else if version.starts_with("kustomize.config.k8s.io/") {
            self.unreadable_at(
                &place,
                "is a kustomization; pass its folder, or the output of kustomize build",
            );
        } else {
            self.skip(&id.kind);
        }
    }

    fn skip(&mut self, kind: &str) {
        self.count += 1;
        *self.skipped.entry(kind.to_owned()).or_default() += 1;
    }
}

/// The path that a kustomization in `folder` names. By default, kustomize loads no file from outside that folder.
fn confined(folder: &Path, name: &str) -> Result<PathBuf, String> {
    let path = folder.join(name);
    match (path.canonicalize(), folder.canonicalize()) {
        (Ok(real), Ok(root)) if real.is_file() && !real.starts_with(&root) => Err(format!(
            "{name} leads to a file outside the folder, which kustomize refuses; move the file, or, if your tool \
             allows it, pipe the tool's output into quorumail plan -f -"
        )),
        _ => Ok(path),
    }
}

fn read(stream: io::Result<impl Read>) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read = stream.and_then(|stream| stream.take(MAX_FILE + 1).read_to_end(&mut bytes));
    match read {
        Ok(length) if length as u64 > MAX_FILE => Err(format!("is larger than {MAX_FILE} bytes; split it")),
        Ok(_) => Ok(bytes),
        Err(error) => Err(format!("failed to read: {error}")),
    }
}
