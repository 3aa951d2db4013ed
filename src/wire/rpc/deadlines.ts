/** The RPCs that have a deadline, and the fields that `Peers` adds to their messages. */
import * as v from "valibot";
import { countSchema, millisSchema } from "../schemas/scalars.ts";
import { methods } from "./methods.ts";
import { attachMethod, copyMethod, execMethod } from "./streams.ts";

/** An instant on the monotonic clock of an agent. Each run of the agent has its own origin. */
const runTimeSchema = v.object({ run: countSchema, atMs: millisSchema });
export type RunTime = v.InferOutput<typeof runTimeSchema>;

/** `deadline` is on the receiver's clock. The receiver refuses a change without one. */
export const timedRequestSchema = v.object({ deadline: v.exactOptional(runTimeSchema) });

/** With `isExpired`, the receiver has dropped the request, and the response has no other fields. */
export const timedResponseSchema = v.object({
  clock: runTimeSchema,
  isExpired: v.exactOptional(v.literal(true)),
});

/**
 * - `deadline`: the request carries a user's change. Its response has a clock reading.
 * - `clock`: the response has a clock reading, because a change to the same node often follows.
 * - `none`: a read, a step that terms, sessions or IDs fence, or a copy of a change that is already in effect.
 */
export type Timing = "deadline" | "clock" | "none";

/** The type requires a decision for each method. A method with a clock reading must exchange objects. */
export const timings: Readonly<Record<keyof typeof methods, Timing>> = {
  change: "deadline",
  found: "deadline",
  restart: "deadline",
  writeStore: "deadline",
  claimLock: "deadline",
  leaveLock: "deadline",
  shareVolume: "deadline",
  forgetVolume: "deadline",
  removeVolume: "deadline",
  removeOldCopies: "deadline",
  beginMove: "deadline",
  cancelMove: "deadline",
  takeSnapshot: "deadline",
  restoreSnapshot: "deadline",
  beginImport: "deadline",
  finishImport: "deadline",
  cancelSnapshot: "deadline",
  removeSnapshot: "deadline",
  forwardLoadedImage: "deadline",
  deleteLoadedImage: "deadline",
  availability: "deadline",
  labelsAndTaints: "deadline",
  leave: "deadline",
  relayInvite: "deadline",
  keys: "deadline",

  clock: "clock",
  call: "clock",
  view: "clock",
  readStore: "clock",
  agreeOnKeys: "clock",

  relayProbe: "none",
  dialBack: "none",
  localAddresses: "none",
  award: "none",
  release: "none",
  prepare: "none",
  inquire: "none",
  report: "none",
  lease: "none",
  storage: "none",
  foundCopies: "none",
  confirmLock: "none",
  cohortOf: "none",
  offNodes: "none",
  confirmRoute: "none",
  traffic: "none",
  dismissConflict: "none",
  acknowledge: "none",
  abandon: "none",
  remains: "none",
  keptQuorum: "none",
  wake: "none",
  lead: "none",
  history: "none",
  runs: "none",
  excerpt: "none",
  promises: "none",
  placement: "none",
  lastWords: "none",
  hasLogs: "none",
  runTries: "none",
  usage: "none",
  pastUsage: "none",
  network: "none",
  testCopyLink: "none",
  portHolders: "none",
  namespaces: "none",
  wireguardEndpoints: "none",
  tunnel: "none",
  packet: "none",
  volumes: "none",
  usesCsiVolume: "none",
  keepsVolume: "none",
  storageUse: "none",
  heldVolumeUsers: "none",
  moves: "none",
  oldCopies: "none",
  expectMove: "none",
  takeMove: "none",
  dropMove: "none",
  listSnapshots: "none",
  snapshotRoom: "none",
  snapshotOperation: "none",
  layerSource: "none",
  layerAnnounce: "none",
  layerStatus: "none",
  inspectCopy: "none",
  openResync: "none",
  copyDigests: "none",
  patchCopy: "none",
  serveCopy: "none",
  finishResync: "none",
  copyHeartbeat: "none",
  checkpointCopy: "none",
  reserveCopy: "none",
  closeCopy: "none",
  advanceCopy: "none",
  verifyCopy: "none",
  discardCopy: "none",
  markDiverged: "none",
  findLoadedImage: "none",
  copyLoadedImage: "none",
  findPulledImage: "none",
  describeImage: "none",
  keepImages: "none",
  releaseImages: "none",
  imagesChanged: "none",
  readDocuments: "none",
  copyAudit: "none",
  listAudit: "none",
  appliedRequests: "none",
  invites: "none",
  keysState: "none",
  secretKeys: "none",
  takeBackInvite: "none",
};

/** The streams whose header starts a user's command or a file copy, and so has a deadline. */
export const timedStreams: ReadonlySet<string> = new Set([execMethod, attachMethod, copyMethod]);

const byKey: ReadonlyMap<string, Timing> = new Map(Object.entries(timings));
const byName = new Map(Object.entries(methods).map(([key, { name }]) => [String(name), byKey.get(key)]));

const mergeSchema = v.object({ change: v.object({ kind: v.literal("met") }) });
const keysSchema = v.object({ chain: v.object({}) });

/** The methods outside the table exchange directory records, which merge in any order. */
export function timingOf(name: string, request: unknown): Timing {
  // A merge of two lineages names its spec version, so it is safe at any time.
  if (name === methods.change.name && v.is(mergeSchema, request)) return "none";
  // A request without keys only reads them.
  if (name === methods.keys.name && !v.is(keysSchema, request)) return "none";
  return byName.get(name) ?? "none";
}
