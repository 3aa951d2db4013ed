/** Schema and flags for Linux capabilities. */
import * as v from "valibot";
import type { Capabilities } from "../../model/deployment/spec.ts";
import { uniqueSorted } from "../canonical.ts";
import { closedObject } from "../validation/check.ts";
import { parseCapabilityName } from "../values/container.ts";
import type { Flag, Form } from "../tables/field.ts";
import { field, listOf, parsedText } from "./text-schemas.ts";

const capabilityList = listOf("a list of capabilities", parsedText("a capability", parseCapabilityName));
const capabilitiesSchema = closedObject({
  add: v.optional(
    field(capabilityList, {
      type: "list of capabilities",
      meaning: "Capabilities to add, with or without the `CAP_` prefix. `ALL` adds every capability.",
      example: "[NET_ADMIN]",
    }),
    [],
  ),
  drop: v.optional(
    field(capabilityList, {
      type: "list of capabilities",
      meaning: "Capabilities to drop. They are dropped before any are added. `ALL` drops every capability.",
      example: "[ALL]",
    }),
    [],
  ),
});

export const capabilitiesForm: Form<Capabilities> = {
  schema: v.optional(capabilitiesSchema, {}),
  write: ({ add, drop }) => ({ add, drop }),
  canonical: ({ add, drop }) => ({ add: uniqueSorted(add), drop: uniqueSorted(drop) }),
};

export const capabilityFlags: readonly Flag[] = [
  {
    usage: "--cap-add <name>",
    help: "capability to add",
    member: "add",
    repeats: "items",
    check: parseCapabilityName,
  },
  {
    usage: "--cap-drop <name>",
    help: "capability to drop, or ALL",
    member: "drop",
    repeats: "items",
    check: parseCapabilityName,
  },
];
