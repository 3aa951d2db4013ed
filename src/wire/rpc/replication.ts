/** The RPCs from a replicated volume's primary to its secondary. See docs/internals/protocols/replication.md. */
import * as v from "valibot";
import { storageBytesMax } from "../../model/storage/replication.ts";
import {
  differenceSchema,
  generationSchema,
  originEntries,
  unconfirmedStartsSchema,
} from "../cohort/slot-storage.ts";
import {
  bytesSchema,
  countSchema,
  groupIdSchema,
  idSchema,
  millisSchema,
  nameSchema,
  textSchema,
  messageSchema,
} from "../schemas/scalars.ts";

/** The IP address or host name at which a secondary serves its copy. */
export const linkHostPattern = /^[A-Za-z0-9:][A-Za-z0-9.:-]{0,252}$/;

const checkpointSchema = v.pipe(v.string(), v.regex(/^[a-z0-9-]{1,40}$/));
const sizeSchema = v.pipe(countSchema, v.maxValue(storageBytesMax));
const volumesSchema = v.pipe(v.array(textSchema), v.maxLength(10_000));

/** The revision of the sender's copy. */
const revision = { revision: v.exactOptional(countSchema) };
const digests = { digests: bytesSchema, next: v.exactOptional(countSchema) };

const slot = { deployment: idSchema, replica: countSchema };
/** The calls of a resync name its session, and the later calls name their generation. */
const ofSession = { ...slot, session: idSchema };
const ofGeneration = { ...slot, generation: generationSchema };

/** A method whose failures on the secondary are responses, so that the caller can tell them from silence. */
function method<Request extends v.ObjectEntries, Response extends v.ObjectEntries>(
  name: string,
  request: Request,
  response: Response,
) {
  return {
    name,
    request: v.object(request),
    response: v.variant("ok", [
      v.object({ ok: v.literal(true), value: v.object(response) }),
      v.object({ ok: v.literal(false), error: messageSchema }),
    ]),
  };
}

export const replicationMethods = {
  inspectCopy: method(
    "copy.inspect",
    {
      ...slot,
      namespace: nameSchema,
      volumes: volumesSchema,
      /** The node responds only after its disk has completed a write. */
      probes: v.exactOptional(v.boolean()),
    },
    {
      /** The fault of the image or of its file system. */
      damage: v.exactOptional(messageSchema),
      token: idSchema,
      isPrimary: v.boolean(),
      plainSinceMs: v.exactOptional(millisSchema),
      /** The requested volumes that are plain volumes of the deployment itself. */
      plainVolumes: volumesSchema,
      copy: v.exactOptional(
        v.object({
          generation: generationSchema,
          state: v.picklist(["inconsistent", "consistent", "closed"]),
          volumes: volumesSchema,
          peer: v.exactOptional(idSchema),
          nextPeer: v.exactOptional(idSchema),
          peerRevision: v.exactOptional(countSchema),
          earlierPeerRevision: v.exactOptional(
            v.object({ generation: generationSchema, revision: countSchema }),
          ),
          difference: v.exactOptional(differenceSchema),
          isModified: v.exactOptional(v.literal(true)),
          writtenMs: millisSchema,
          ...originEntries,
        }),
      ),
    },
  ),
  openResync: method(
    "copy.open",
    {
      ...ofGeneration,
      token: idSchema,
      group: groupIdSchema,
      namespace: nameSchema,
      name: nameSchema,
      /** All volumes of the image, and those that the replica mounts. */
      volumes: volumesSchema,
      mounted: volumesSchema,
      sizeBytes: sizeSchema,
      checkpoints: v.array(checkpointSchema),
      /** The primary's image was repaired or changed, so the copy may have files that the primary has lost. */
      isRepaired: v.exactOptional(v.boolean()),
      /** The copies are known to differ, so the resync must send only new writes. */
      hasDifference: v.exactOptional(v.boolean()),
      ancestry: originEntries.ancestry,
    },
    { session: idSchema, checkpoint: v.exactOptional(checkpointSchema) },
  ),
  copyDigests: method("copy.digests", { ...ofSession, offset: countSchema }, digests),
  patchCopy: method("copy.patch", { ...ofSession, patch: bytesSchema }, {}),
  serveCopy: method(
    "copy.serve",
    {
      ...ofSession,
      checkpoint: checkpointSchema,
      prefersOverlay: v.boolean(),
      writeThrough: v.exactOptional(v.literal(true)),
    },
    {
      address: v.pipe(v.string(), v.regex(linkHostPattern)),
      port: v.pipe(countSchema, v.maxValue(65_535)),
      // The fixed message keeps a malformed key out of the logs.
      key: v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/, "expected 64 hex digits")),
      writeThrough: v.exactOptional(v.literal(true)),
    },
  ),
  finishResync: method(
    "copy.finish",
    {
      ...ofSession,
      ...revision,
      ...originEntries,
      unconfirmedStarts: v.exactOptional(unconfirmedStartsSchema),
    },
    revision,
  ),
  copyHeartbeat: method("copy.heartbeat", ofGeneration, {}),
  checkpointCopy: method(
    "copy.checkpoint",
    { ...ofGeneration, checkpoint: checkpointSchema, ...revision },
    revision,
  ),
  reserveCopy: method("copy.reserve", { ...ofGeneration, sizeBytes: sizeSchema }, {}),
  closeCopy: method("copy.close", { ...ofGeneration, ...revision }, revision),
  advanceCopy: method("copy.advance", { ...ofGeneration, next: generationSchema }, {}),
  verifyCopy: method("copy.verify", { ...ofGeneration, offset: countSchema }, digests),
  discardCopy: method("copy.discard", { ...ofGeneration, chosenOver: originEntries.chosenOver }, {}),
  /** Says that the receiver's copy, in this generation, has writes that the replica lacks. */
  markDiverged: method("copy.mark-diverged", ofGeneration, {}),
} as const;
