"""Renders rustdoc's JSON types as Rust syntax, without parameter names."""

from collections.abc import Callable, Iterable
from typing import Any

Json = Any


def tagged(value: Json) -> tuple[str, Json]:
    """Splits a serialized Rust enum into its variant name and payload."""
    if isinstance(value, str):
        return value, None
    [(tag, payload)] = value.items()
    return tag, payload


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


class Renderer:
    """Renders the signatures of one crate. `name_of` names the item that a path refers to."""

    def __init__(self, name_of: Callable[[Json], str]) -> None:
        self.name_of = name_of

    def type(self, value: Json) -> str:
        tag, inner = tagged(value)
        match tag:
            # `Infallible` is an alias of `!`, which rustdoc expands.
            case "primitive" if inner == "never":
                return "Infallible"
            case "primitive" | "generic" | "lifetime" | "outlives" | "param":
                return str(inner)
            case "type":
                return self.type(inner)
            case "const" | "constant":
                return str(inner["expr"])
            case "resolved_path":
                return self.path(inner)
            case "tuple":
                return f"({self.types(inner)}{',' * (len(inner) == 1)})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "borrowed_ref":
                lifetime = f"{inner['lifetime']} " if inner["lifetime"] else ""
                return f"&{lifetime}{'mut ' * inner['is_mutable']}{self.type(inner['type'])}"
            case "raw_pointer":
                return f"*{'mut' if inner['is_mutable'] else 'const'} {self.type(inner['type'])}"
            case "function_pointer":
                return self.function(inner)
            case "impl_trait":
                return f"impl {self.bounds(inner)}"
            case "dyn_trait":
                traits = sorted(self.path(bound["trait"]) for bound in inner["traits"])
                return "dyn " + " + ".join(filter(None, [*traits, inner["lifetime"]]))
            case "qualified_path":
                return f"{self.type(inner['self_type'])}::{inner['name']}{self.arguments(inner['args'])}"
            case "trait_bound":
                return ("?" if inner["modifier"] == "maybe" else "") + self.path(inner["trait"])
            case "use":
                return f"use<{self.types(inner)}>"
        raise ValueError(f"unsupported rustdoc type: {tag}")

    def types(self, values: Iterable[Json]) -> str:
        return ", ".join(map(self.type, values))

    def bounds(self, values: Iterable[Json]) -> str:
        return " + ".join(sorted(map(self.type, values)))

    def path(self, value: Json) -> str:
        return self.name_of(value) + self.arguments(value["args"])

    def call(self, inputs: Iterable[Json], output: Json) -> str:
        return f"({self.types(inputs)})" + (f" -> {self.type(output)}" if output else "")

    def arguments(self, value: Json) -> str:
        if not value:
            return ""
        tag, inner = tagged(value)
        if tag == "parenthesized":
            return self.call(inner["inputs"], inner["output"])
        parts = [self.type(argument) for argument in inner["args"]]
        for constraint in inner["constraints"]:
            kind, bound = tagged(constraint["binding"])
            text = f" = {self.type(bound)}" if kind == "equality" else f": {self.bounds(bound)}"
            parts.append(constraint["name"] + text)
        return angled(parts)

    def generics(self, value: Json) -> str:
        """Renders parameters and bounds. Inline bounds and `where` clauses give the same result."""
        parameters: list[str] = []
        clauses: list[str] = []
        for parameter in value["params"]:
            name = parameter["name"]
            kind, inner = tagged(parameter["kind"])
            if kind == "const":
                parameters.append(f"const {name}: {self.type(inner['type'])}")
            elif kind == "lifetime":
                parameters.append(name)
                clauses += [f"{name}: {bound}" for bound in inner["outlives"]]
            elif not inner["is_synthetic"]:
                parameters.append(name + (f" = {self.type(inner['default'])}" if inner["default"] else ""))
                clauses += [f"{name}: {self.type(bound)}" for bound in inner["bounds"]]
        for kind, inner in map(tagged, value["where_predicates"]):
            if kind == "lifetime_predicate":
                clauses += [f"{inner['lifetime']}: {bound}" for bound in inner["outlives"]]
            else:
                clauses += [f"{self.type(inner['type'])}: {self.type(bound)}" for bound in inner["bounds"]]
        return angled(parameters + sorted(clauses))

    def function(self, value: Json) -> str:
        header, signature = value["header"], value["sig"]
        qualifiers = "async " * header["is_async"] + "unsafe " * header["is_unsafe"]
        generics = self.generics(value["generics"]) if "generics" in value else ""
        inputs = [parameter for _, parameter in signature["inputs"]]
        return f"{qualifiers}fn{generics}{self.call(inputs, signature['output'])}"
