/** Schema and conflict checks for `floatingIp`. */
import * as v from "valibot";
import type { ReplicaTemplate } from "../../model/deployment/spec.ts";
import { floatingAddressFault, type FloatingIp } from "../../model/network/floating-ip.ts";
import type { Form } from "../tables/field.ts";
import { optionalTrueForm } from "../tables/forms.ts";
import { closedObject } from "../validation/check.ts";
import { parseAddress } from "../values/fields.ts";
import { field, parsedText } from "./text-schemas.ts";
import type { Conflict } from "../validation/conflict.ts";

const fields = closedObject({
  address: field(parsedText("an IP address", parseAddress), {
    type: "IP address",
    meaning: "IPv4 or IPv6 address. The replica runs only on machines with an interface in its subnet.",
    example: "192.0.2.100",
  }),
  routed: v.optional(
    field(optionalTrueForm.schema, {
      type: "true or false",
      meaning:
        "A provider routes the address to the machine, so the machine needs no interface in its subnet.",
      example: "true",
      absent: "false",
    }),
  ),
});

export const floatingIpForm: Form<FloatingIp | undefined> = {
  schema: v.optional(
    v.pipe(
      fields,
      v.transform(({ address, routed }) => (routed === true ? { address, routed } : { address })),
    ),
  ),
  write: ({ address, routed }) => ({ address, routed: routed && "true" }),
};

export function floatingIpConflicts({ floatingIp, networkMode }: ReplicaTemplate): readonly Conflict[] {
  if (floatingIp === undefined) return [];
  if (networkMode !== "host") return [{ path: ["floatingIp"], message: "requires network: host" }];
  const message = floatingAddressFault(floatingIp.address);
  return message === undefined ? [] : [{ path: ["floatingIp", "address"], message }];
}
