/** Schemas for volume moves: the RPCs between nodes, and the records on disk. */
import * as v from "valibot";
import { moveStages, type Move, type MoveView, type OldCopyView } from "../../model/storage/volume-move.ts";
import { bySchema } from "../cohort/log-entries.ts";
import { problemSchema, sharedVolumeSchema } from "../schemas/domain.ts";
import { countSchema, idSchema, textSchema, messageSchema, measureSchema } from "../schemas/scalars.ts";
import type { Checked, FieldsOf } from "../schemas/template.ts";
import { peerViewRules } from "../views/deployments.ts";
import type { ViewRules } from "../views/view-rules.ts";

const optional = v.exactOptional;
const moveIdSchema = v.pipe(v.string(), v.regex(/^[0-9a-f]{16}$/));

export const moveSchema: Checked<Move> = v.object({
  id: moveIdSchema,
  from: idSchema,
  to: idSchema,
  by: bySchema,
  cargo: v.object({
    volumes: v.array(
      v.object({
        owner: v.object({ deployment: idSchema, namespace: textSchema, name: optional(textSchema) }),
        volume: textSchema,
      }),
    ),
    parties: v.array(
      v.object({
        deployment: idSchema,
        namespace: textSchema,
        name: textSchema,
        slots: v.array(countSchema),
      }),
    ),
    epochs: v.array(v.object({ volume: sharedVolumeSchema, epoch: countSchema })),
  }),
});

export function moveViewOf(is: ViewRules): Checked<MoveView> {
  const text = v.string();
  return is.object({
    id: text,
    namespace: text,
    volumes: v.array(text),
    deployments: v.array(is.object({ name: text, replicas: v.array(is.count) })),
    from: text,
    fromName: text,
    to: text,
    toName: text,
    stage: is.word(moveStages),
    bytes: optional(is.count),
    sentBytes: is.count,
    passes: is.count,
    passMs: optional(is.count),
    reason: optional(text),
  } satisfies FieldsOf<MoveView>);
}

export function oldCopyViewOf(is: ViewRules): Checked<OldCopyView> {
  const text = v.string();
  return is.object({
    namespace: text,
    name: optional(text),
    volume: text,
    movedTo: optional(text),
    bytes: optional(is.count),
    atMs: v.number(),
  } satisfies FieldsOf<OldCopyView>);
}

const viewSchema = moveViewOf(peerViewRules);
const viewOutcomeSchema = v.variant("ok", [
  v.object({ ok: v.literal(true), value: viewSchema }),
  v.object({ ok: v.literal(false), error: problemSchema }),
]);
const beginSchema = v.object({
  namespace: textSchema,
  name: optional(textSchema),
  replica: optional(countSchema),
  volume: optional(textSchema),
  to: optional(textSchema),
  withinMs: optional(countSchema),
  /** Ignored. Nodes of protocol version 6 send this field. */
  discardUnnamed: optional(v.boolean()),
  by: bySchema,
  isConfined: optional(v.literal(true)),
});
/**
 * The target node's response to a step of a volume move. A missing `refusal` means that the target agrees.
 */
const consentSchema = v.object({ refusal: optional(messageSchema) });

/**
 * The RPCs of volume moves. The first four go to the source node. The source sends the rest to the target
 * node.
 */
export const movingMethods = {
  beginMove: { name: "move.begin", request: beginSchema, response: viewOutcomeSchema },
  cancelMove: {
    name: "move.cancel",
    request: v.object({ id: moveIdSchema, by: bySchema }),
    response: viewOutcomeSchema,
  },
  moves: { name: "move.list", request: v.object({}), response: v.object({ moves: v.array(viewSchema) }) },
  oldCopies: {
    name: "move.old-copies",
    request: v.object({}),
    response: v.object({ copies: v.array(oldCopyViewOf(peerViewRules)) }),
  },
  expectMove: {
    name: "move.expect",
    request: v.object({ move: moveSchema, bytes: optional(measureSchema) }),
    response: consentSchema,
  },
  takeMove: { name: "move.take", request: v.object({ move: moveSchema }), response: consentSchema },
  dropMove: { name: "move.drop", request: v.object({ id: moveIdSchema }), response: v.object({}) },
} as const;
