"""Reduces rustdoc's JSON to the guarantees that downstream code can rely on.

Each public path maps to a set of guarantees, such as its signature or an implemented trait. They are phrased so that
a compatible change only adds to the set. For example, an exhaustive enum guarantees its complete list of variants.
"""

from collections import defaultdict
from functools import partial

from signatures import Json, Renderer, tagged

Api = dict[str, set[str]]
# An item's kind and the path where it is defined. Unlike rustdoc's IDs, this is the same in every crate.
Key = tuple[str, ...]

FORMAT_VERSION = 61
REQUIRES = "requires "
REEXPORT = "use "
UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}
# Standard library names that are ambiguous without their module.
AMBIGUOUS = {"Error", "Result", "Write", "Iter", "IntoIter", "Entry", "Ordering", "SocketAddr", "Weak"}


def key_of(crate: Json, item_id: int) -> Key:
    summary = crate["paths"].get(str(item_id))
    return (summary["kind"], *summary["path"]) if summary else ()


def items(crate: Json, ids: list[int]) -> list[Json]:
    return [crate["index"][str(item_id)] for item_id in ids]


class Surface:
    """The API of a set of crates. An item with several public paths keeps the one it has in `baseline`."""

    def __init__(self, crates: list[Json], baseline: Api) -> None:
        self.api: Api = defaultdict(set)
        self.exports: dict[Key, list[str]] = defaultdict(list)
        self.definitions: dict[Key, tuple[Json, Json]] = {}
        for crate in crates:
            if crate["format_version"] != FORMAT_VERSION:
                raise ValueError(f"rustdoc JSON format {crate['format_version']} is not supported")
            for item in crate["index"].values():
                if item["crate_id"] == 0 and (key := key_of(crate, item["id"])):
                    self.definitions[key] = crate, item
        for crate in crates:
            [root] = items(crate, [crate["root"]])
            self.export(crate, root["id"], root["name"])

        known = {path for path, facts in baseline.items() if any(not fact.startswith(REEXPORT) for fact in facts)}
        self.names = {
            key: min(paths, key=lambda path: (path not in known, path.split("::")[0] != key[1], len(path), path))
            for key, paths in self.exports.items()
            if key in self.definitions
        }
        for key, paths in self.exports.items():
            for path in paths:
                if path == self.names.get(key):
                    self.describe(*self.definitions[key], path)
                else:
                    self.api[path].add(REEXPORT + self.name(key))

    def export(self, crate: Json, item_id: int, path: str) -> None:
        key = key_of(crate, item_id)
        item = crate["index"].get(str(item_id))
        if not item and key[:1] == ("module",) and key in self.definitions:
            # A re-exported module of another crate in the workspace.
            crate, item = self.definitions[key]
        kind, inner = tagged(item["inner"]) if item else ("external", {})
        if kind == "type_alias" and (target := inner["type"].get("resolved_path")) and not target["args"]:
            # `type Old = New` keeps a renamed type available.
            key = key_of(crate, target["id"])
        self.exports[key].append(path)
        if kind == "module":
            self.export_children(crate, inner, path)

    def export_children(self, crate: Json, module: Json, path: str) -> None:
        for child in items(crate, module["items"]):
            kind, inner = tagged(child["inner"])
            if kind != "use":
                self.export(crate, child["id"], f"{path}::{child['name']}")
            elif not inner["is_glob"]:
                self.export(crate, inner["id"], f"{path}::{inner['name']}")
            elif source := crate["index"].get(str(inner["id"]), {}).get("inner", {}).get("module"):
                self.export_children(crate, source, path)
            else:
                self.api[path].add(f"{REEXPORT}{inner['source']}::*")

    def name(self, key: Key) -> str:
        if key in self.names:
            return self.names[key]
        _, *path = key
        if path[0] in ("std", "core", "alloc"):
            return f"{path[1]}::{path[-1]}" if path[-1] in AMBIGUOUS else path[-1]
        return "::".join(path)

    def name_of(self, crate: Json, path: Json) -> str:
        key = key_of(crate, path["id"])
        return self.name(key) if key else str(path["path"])

    def describe(self, crate: Json, item: Json, path: str) -> None:
        render = Renderer(partial(self.name_of, crate))
        facts = self.api[path]
        kind, inner = tagged(item["inner"])
        children: list[Json] = []
        match kind:
            case "module" | "macro":
                facts.add(kind)
            case "function":
                facts.add(render.function(inner))
                if inner["header"]["is_const"]:
                    facts.add("const")
                if any(name == "self" for name, _ in inner["sig"]["inputs"]):
                    facts.add("method")
            case "struct_field":
                facts.add(f"field {render.type(inner)}")
            case "constant" | "assoc_const" | "static":
                facts.add(f"{kind} {render.type(inner['type'])}")
            case "type_alias":
                facts.add(f"type{render.generics(inner['generics'])} = {render.type(inner['type'])}")
            case "assoc_type":
                facts.add(f"type{render.generics(inner['generics'])}: ({render.bounds(inner['bounds'])})")
            case "struct" | "enum" | "variant":
                shape, children, complete = members(crate, kind, inner)
                facts.add(kind + (render.generics(inner["generics"]) if "generics" in inner else ""))
                if complete and "non_exhaustive" not in item["attrs"]:
                    names = ", ".join(sorted(child["name"] for child in children))
                    facts.add(f"exhaustive {shape}" + (f" {{{names}}}" if names else ""))
                if inner.get("discriminant"):
                    facts.add(f"= {inner['discriminant']['value']}")
                children += self.describe_impls(crate, inner.get("impls", []), path)
            case "trait":
                children = items(crate, inner["items"])
                header = f"trait{render.generics(inner['generics'])}: ({render.bounds(inner['bounds'])})"
                facts.add("unsafe " * inner["is_unsafe"] + header)
                facts.update(REQUIRES + child["name"] for child in children if is_required(child))
                if inner["is_dyn_compatible"]:
                    facts.add("dyn compatible")
                for block in (child["inner"]["impl"] for child in items(crate, inner["implementations"])):
                    if not block["blanket_impl"]:
                        facts.add(f"impl{render.generics(block['generics'])} for {render.type(block['for'])}")
            case _:
                raise ValueError(f"unsupported rustdoc item: {kind} at {path}")
        for child in children:
            self.describe(crate, child, f"{path}::{child['name']}")

    def describe_impls(self, crate: Json, ids: list[int], path: str) -> list[Json]:
        """Records a type's trait implementations, and returns its inherent items."""
        render = Renderer(partial(self.name_of, crate))
        inherent = []
        for block in (item["inner"]["impl"] for item in items(crate, ids)):
            if block["blanket_impl"] or block["is_negative"]:
                continue
            children = items(crate, block["items"])
            generics, target = render.generics(block["generics"]), render.type(block["for"])
            if not block["trait"]:
                inherent += children
                if target != path:
                    for child in children:
                        self.api[f"{path}::{child['name']}"].add(f"in impl{generics} {target}")
            elif (trait := render.path(block["trait"])) not in UNSTABLE_TRAITS:
                fact = trait if target == path and not generics else f"impl{generics} {trait} for {target}"
                for child in sorted(children, key=lambda child: child["name"]):
                    if associated := child["inner"].get("assoc_type"):
                        fact += f", {child['name']} = {render.type(associated['type'])}"
                self.api[path].add(fact)
                if not generics and target != path and target in self.names.values():
                    # The target may be in another crate, whose rustdoc does not list this impl.
                    self.api[target].add(trait)
        return inherent


def members(crate: Json, kind: str, inner: Json) -> tuple[str, list[Json], bool]:
    """Returns the shape of a type or variant, its public members, and whether it has no others."""
    if kind == "enum":
        return "variants", items(crate, inner["variants"]), not inner["has_stripped_variants"]
    shape, fields = tagged(inner["kind"])
    if fields is None:
        return "unit", [], True
    if shape == "tuple":
        return shape, items(crate, [field for field in fields if field is not None]), None not in fields
    return "fields", items(crate, fields["fields"]), not fields["has_stripped_fields"]


def is_required(trait_item: Json) -> bool:
    kind, inner = tagged(trait_item["inner"])
    return not inner[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[kind]]


def is_checked_elsewhere(fact: str, api: Api) -> bool:
    """Whether `fact` is an impl such as `From<A> for B` where B is public, and so has the same guarantee.

    rustdoc lists the impl under A only while both types are in one crate.
    """
    trait, _, target = fact.removeprefix("impl ").partition(" for ")
    return fact.startswith("impl ") and trait in api.get(target, ())


def count_impls(facts: set[str]) -> int:
    return sum(fact.startswith("in impl") for fact in facts)


def breaking_changes(old: Api, new: Api) -> list[str]:
    changes = []
    for path, before in sorted(old.items()):
        if path not in new:
            changes.append(f"{path}: removed")
            continue
        missing = (fact for fact in before - new[path] if not is_checked_elsewhere(fact, new))
        lost = sorted(fact for fact in missing if not fact.startswith(REQUIRES))
        gained = sorted(new[path] - before)
        # With a second impl, the compiler can no longer resolve `Type::method`.
        is_ambiguous = count_impls(before) == 1 < count_impls(new[path])
        if lost or is_ambiguous or any(fact.startswith(REQUIRES) for fact in gained):
            lines = [f"  - {fact}" for fact in lost] + [f"  + {fact}" for fact in gained]
            changes.append("\n".join([f"{path}:", *lines]))
    return changes


def addition_errors(old: Api, new: Api, listed: Api) -> list[str]:
    """Compares the items that `new` adds with those that were made public on purpose."""
    added = new.keys() - old.keys()
    errors = [f"{path}: public, but not listed" for path in sorted(added - listed.keys())]
    errors += [f"{path}: listed, but not a new public item" for path in sorted(listed.keys() - added)]
    for path in sorted(added):
        is_exhaustive = any(fact.startswith("exhaustive") for fact in new[path])
        if is_exhaustive and "variant" not in new[path] and "exhaustive" not in listed.get(path, ()):
            errors.append(f"{path}: a new type needs #[non_exhaustive] or a private field")
    return errors
