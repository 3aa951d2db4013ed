/** The directory record kind for the lease on an address block, keyed by a hash of the block. */
import * as v from "valibot";
import { countSchema, idSchema, millisSchema } from "../../../wire/schemas/scalars.ts";
import { compareText, type Kind } from "./kind.ts";

/** `epoch` rises with each new owner. The times are from the owner's wall clock. */
const schema = v.object({ node: idSchema, epoch: countSchema, sinceMs: millisSchema, untilMs: millisSchema });

export const addressBlock: Kind<v.InferOutput<typeof schema>> = {
  schema,
  name: () => "",
  /** If both sides of a partition leased the block in one epoch, the older lease wins. */
  merge(a, b) {
    const order = a.epoch - b.epoch || b.sinceMs - a.sinceMs || compareText(b.node, a.node);
    return (order || a.untilMs - b.untilMs) >= 0 ? a : b;
  },
  text: ({ node, epoch, sinceMs, untilMs }) => JSON.stringify([node, epoch, sinceMs, untilMs]),
  creation: ({ epoch, node }) => ({ epoch, lineage: `${epoch}.${node}` }),
};
