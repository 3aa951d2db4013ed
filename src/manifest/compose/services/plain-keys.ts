/**
 * Copies the service keys that need no translation. The rows in ../../tables name such a key in their
 * `compose` entry.
 */
import { allRows } from "../../tables/spec-fields.ts";
import { expectFlag, expectNamed, expectText, expectTexts } from "../files/expect.ts";
import type { Report } from "../files/report.ts";
import { memberOf, type MapTree } from "../files/tree.ts";
import type { Draft } from "./draft.ts";
import { dependentFields } from "../../validation/without-invalid-fields.ts";

export function setPlainKeys(service: MapTree, draft: Draft, report: Report, rows = allRows): void {
  const invalid: string[] = [];
  for (const { name, compose } of rows) {
    const tree = compose === undefined ? undefined : memberOf(service, compose.key);
    if (compose === undefined || tree === undefined) continue;
    switch (compose.as) {
      case "flag":
        if (expectFlag(tree, report) === true) draft.set(name, "true", tree);
        break;
      case "text": {
        const text = expectText(tree, "a string", report);
        if (text !== undefined) draft.set(name, text.value, text);
        else if (tree.kind !== "nothing") invalid.push(name);
        break;
      }
      case "texts": {
        const texts = expectTexts(tree, "strings", report);
        draft.setList(name, [
          ...new Map(texts.map((from) => [from.value, { value: from.value, from }])).values(),
        ]);
        break;
      }
      case "named": {
        const named = expectNamed(tree, report);
        draft.setMap(
          name,
          new Map(named.map(([key, text, from]) => [key, { value: text?.value ?? "", from }])),
        );
        break;
      }
    }
  }
  for (const name of invalid.flatMap((one) => dependentFields.get(one) ?? [])) draft.delete(name);
}
