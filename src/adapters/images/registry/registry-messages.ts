/** IPC messages between the agent and the registry process (registry-child.ts). */
import * as v from "valibot";
import { descriptorSchema, manifestSchema } from "../oci/manifest.ts";

const hostsSchema = v.pipe(v.array(v.string()), v.readonly());

export const registryOptionsSchema = v.object({
  /** `host:port` of registries without TLS; loopback is always allowed. */
  plainHttpRegistries: hostsSchema,
  /** Mirrors (`host:port`) by registry name. They are tried in order, before the registry. */
  mirrors: v.record(v.string(), hostsSchema),
  /** Docker's config.json with registry passwords; undefined for none. */
  credentialsPath: v.optional(v.string()),
  /** Per-registry certificates in Docker's certs.d layout; undefined for none. */
  certificatesDirectory: v.optional(v.string()),
  parallelUploads: v.number(),
  /** Chunk size for pushes to registries that reject a monolithic upload. */
  uploadChunkBytes: v.number(),
  stallTimeoutMs: v.number(),
  /** Maximum attempts for a request that fails with transient errors. */
  attemptsMax: v.number(),
  backoffBaseMs: v.number(),
  backoffMaxMs: v.number(),
});

const referenceSchema = v.object({
  written: v.string(),
  registry: v.string(),
  repository: v.string(),
  version: v.string(),
  isDigest: v.boolean(),
  login: v.optional(v.object({ user: v.string(), password: v.string() })),
});

const bytesSchema = v.custom<Uint8Array>((value) => value instanceof Uint8Array, "bytes");

const pushedImageSchema = v.object({
  manifest: manifestSchema,
  manifestBytes: bytesSchema,
  /** Paths of the blobs by digest. */
  files: v.record(v.string(), v.string()),
  /**
   * Maps a blob's digest to another repository of the same registry that has the blob, for a cross-repository
   * mount.
   */
  repositories: v.record(v.string(), v.string()),
});

export type PushedImage = v.InferOutput<typeof pushedImageSchema>;

const taskSchema = v.variant("what", [
  v.object({ what: v.literal("manifest"), reference: referenceSchema, version: v.string() }),
  v.object({ what: v.literal("digest"), reference: referenceSchema }),
  v.object({
    what: v.literal("blob"),
    reference: referenceSchema,
    descriptor: descriptorSchema,
    path: v.string(),
  }),
  v.object({ what: v.literal("push"), reference: referenceSchema, image: pushedImageSchema }),
]);

export type RegistryTask = v.InferOutput<typeof taskSchema>;

/** Commands from the agent to the child. The agent chooses `id` and never reuses it. */
export const commandSchema = v.variant("kind", [
  v.object({ kind: v.literal("do"), id: v.number(), task: taskSchema }),
  /** Cancels a task. The child still reports `failed` for the task, after it has stopped writing files. */
  v.object({ kind: v.literal("stop"), id: v.number() }),
]);

export type RegistryCommand = v.InferOutput<typeof commandSchema>;

const imageErrorInfoSchema = v.variant("code", [
  v.object({ code: v.literal("bad-reference"), reference: v.string(), detail: v.string() }),
  v.object({ code: v.literal("not-found"), reference: v.string() }),
  v.object({ code: v.literal("not-here"), reference: v.string() }),
  v.object({ code: v.literal("missing-layer") }),
  v.object({ code: v.literal("in-use"), reference: v.string() }),
  v.object({ code: v.literal("unauthorized"), reference: v.string() }),
  v.object({ code: v.literal("registry-unreachable"), registry: v.string(), detail: v.string() }),
  v.object({ code: v.literal("rate-limited"), registry: v.string(), detail: v.string() }),
  v.object({ code: v.literal("digest-mismatch"), expected: v.string(), actual: v.string() }),
  v.object({ code: v.literal("bad-archive"), layer: v.string(), entry: v.string(), detail: v.string() }),
  v.object({ code: v.literal("bad-manifest"), reference: v.string(), detail: v.string() }),
  v.object({
    code: v.literal("no-platform"),
    reference: v.string(),
    wanted: v.string(),
    offered: v.pipe(v.array(v.string()), v.readonly()),
  }),
  v.object({ code: v.literal("plain-http"), registry: v.string() }),
  v.object({ code: v.literal("disk-full"), path: v.string() }),
  v.object({ code: v.literal("failed"), detail: v.string() }),
]);

const failureSchema = v.object({
  name: v.string(),
  message: v.string(),
  /** Set for an ImageError. */
  info: v.optional(imageErrorInfoSchema),
  /** Set for a system error, such as ENOSPC. */
  code: v.optional(v.string()),
});

export type Failure = v.InferOutput<typeof failureSchema>;

const progressSchema = v.object({
  bytes: v.number(),
  bytesTotal: v.number(),
  layersDone: v.number(),
  layersTotal: v.number(),
});

/** Reports from the child to the agent. */
export const reportSchema = v.variant("kind", [
  /** The child is ready for commands. */
  v.object({ kind: v.literal("ready") }),
  v.object({ kind: v.literal("received"), id: v.number(), bytes: v.number() }),
  v.object({ kind: v.literal("sent"), id: v.number(), progress: progressSchema }),
  v.object({
    kind: v.literal("done"),
    id: v.number(),
    /** The digest, for `manifest` and `digest` tasks. */
    digest: v.optional(v.string()),
    /** The content, for a `manifest` task. */
    bytes: v.optional(bytesSchema),
  }),
  v.object({ kind: v.literal("failed"), id: v.number(), failure: failureSchema }),
  v.object({
    kind: v.literal("log"),
    level: v.picklist(["warn", "info"]),
    message: v.string(),
    fields: v.record(v.string(), v.union([v.string(), v.number(), v.boolean(), v.undefined()])),
  }),
]);

export type Report = v.InferOutput<typeof reportSchema>;
