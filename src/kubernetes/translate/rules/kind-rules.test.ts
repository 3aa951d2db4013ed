/** Walks the generated type table, to prove that no field is dropped silently. */
import { expect, spyOn, test } from "bun:test";
import type { PathKey } from "../../../manifest/field-path.ts";
import type { Diagnostic } from "../../object.ts";
import { resourceOf, resources } from "../../resources.ts";
import { fieldsOf, rootField } from "../../schema/type-table.ts";
import { Field } from "../field.ts";
import { shop } from "../testing/shop.ts";
import { translate } from "../translate.ts";
import { kindRules } from "./kind-rules.ts";
import { applyRule, type Rule } from "./rule.ts";

interface Leaf {
  readonly kind: string;
  readonly path: readonly PathKey[];
  /** The field as `TYPE.NAME`. */
  readonly id: string;
  readonly type: string;
  readonly rule: Rule | undefined;
}

function leavesOf(parent: Leaf): readonly Leaf[] {
  const { kind, path, type, rule } = parent;
  if (typeof rule !== "object") return [parent];
  const fields = [...(fieldsOf(type) ?? [])];
  return fields.flatMap(([name, field]) =>
    leavesOf({
      kind,
      path: [...path, name, ...(field.shape === "list" && typeof rule[name] === "object" ? [0] : [])],
      id: `${type}.${name}`,
      type: field.type,
      rule: rule[name],
    }),
  );
}

const leaves = resources
  .filter(({ storage }) => storage !== "computed")
  .flatMap((resource) => {
    const { kind } = resource;
    return leavesOf({ kind, path: [], id: kind, type: rootField(resource).type, rule: kindRules[kind] });
  });

function idsOf(keep: (leaf: Leaf) => boolean): string[] {
  return [...new Set(leaves.filter(keep).map(({ id }) => id))].sort();
}

test("every field of every stored kind has a rule", () => {
  expect(leaves.length).toBeGreaterThan(3_000);
  expect(idsOf(({ rule }) => rule === undefined)).toEqual([]);
});

test("an unsupported field is reported at its own path", () => {
  for (const { kind, path } of leaves.filter(({ rule }) => typeof rule === "function")) {
    const value = path.reduceRight<unknown>(
      (inner, key) => (key === 0 ? [inner] : { [key]: inner }),
      "unusual",
    );
    const diagnostics: Diagnostic[] = [];
    applyRule(kindRules[kind] ?? {}, new Field(value, { kind, name: "web" }, diagnostics));
    expect(diagnostics.map((one) => one.path)).toEqual([path]);
  }
});

test("the translator reads every supported field", () => {
  const get = spyOn(Field.prototype, "get");
  translate({ objects: shop });
  const fields = get.mock.results.map(({ value }) => value).filter((value) => value instanceof Field);
  get.mockRestore();
  const read = new Set(
    fields.map(({ object: { kind }, path }) => {
      const names = path.filter((key) => typeof key === "string");
      const root = rootField({ apiVersion: "", ...resourceOf(kind), kind }).type;
      return `${names.slice(0, -1).reduce((type, name) => fieldsOf(type)?.get(name)?.type ?? "", root)}.${names.at(-1)}`;
    }),
  );
  expect(idsOf(({ rule, id }) => rule === "supported" && !read.has(id))).toEqual([]);
});

test("only these supported fields have members without rules of their own", () => {
  expect(idsOf(({ rule, type }) => rule === "supported" && fieldsOf(type) !== undefined)).toEqual([
    "HorizontalPodAutoscalerSpec.metrics",
    "NetworkPolicySpec.egress",
    "PodSpec.topologySpreadConstraints",
    "PodTemplateSpec.metadata",
  ]);
});

test("the reference names every informational field", async () => {
  const page = await Bun.file(new URL("../../../../docs/reference/kubernetes.md", import.meta.url)).text();
  const section = page.slice(page.indexOf("## Fields without a message"));
  expect(
    idsOf(({ rule, path }) => rule === "informational" && !section.includes(`\`${path.at(-1)}\``)),
  ).toEqual([]);
});
