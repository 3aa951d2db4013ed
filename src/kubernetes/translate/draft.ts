/** A Muster manifest whose values remember the Kubernetes fields that they come from. */
import { formatPath, reservedKeys, type PathKey } from "../../manifest/field-path.ts";
import { specOf } from "../../manifest/manifest.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { Field } from "./field.ts";

/** Undefined members and list items are omitted. */
export type Draft = string | number | boolean | undefined | Field<Draft> | readonly Draft[] | DraftMap;

export interface DraftMap {
  readonly [key: string]: Draft;
}

/** Parses a draft with the manifest schema, and reports each error at the Kubernetes field that caused it. */
export function parseDraft(draft: Field<Draft>, namespace: string): DeploymentSpec | undefined {
  const origins = new Map<string, Field>();

  function write(node: Draft, path: readonly PathKey[], origin: Field): unknown {
    if (node instanceof Field) {
      origins.set(formatPath(path), node);
      return write(node.value, path, node);
    }
    if (typeof node !== "object") return node?.toString();
    if (Array.isArray(node)) {
      const items: unknown[] = [];
      for (const item of node) {
        const written = write(item, [...path, items.length], origin);
        if (written !== undefined) items.push(written);
      }
      return items;
    }
    const members = Object.entries(node).map(([key, member]) => {
      // The schema would drop these keys without an error.
      if (reservedKeys.has(key))
        (member instanceof Field ? member : origin).error(`the name ${key} is reserved: choose another`);
      return [key, write(member, [...path, key], origin)] as const;
    });
    return Object.fromEntries(members.filter(([, member]) => member !== undefined));
  }

  function place(path: readonly PathKey[]): { readonly path: string } {
    return origins.has(formatPath(path)) ? { path: formatPath(path) } : place(path.slice(0, -1));
  }

  const spec = specOf({ value: write(draft, [], draft), place }, namespace);
  if (spec.ok) return spec.value;
  for (const { path = "", message } of spec.error) (origins.get(path) ?? draft).error(message);
  return undefined;
}
