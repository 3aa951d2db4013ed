/**
 * Parsers for manifests, indexes and image configs, in both OCI image-spec 1.1 and Docker schema 2 format.
 */
import * as v from "valibot";
import type { ImageConfig } from "../../../model/images/image.ts";
import { artifactPath, isWasmPlatform } from "../../../model/images/wasm.ts";
import { ImageError } from "../../../ports/image-store.ts";
import type { HealthCheck } from "../../../model/container/health-check.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { isMap } from "../../../model/is-map.ts";
import { parseHealthCheck } from "./health-check.ts";
import { isDigest } from "./reference.ts";

const digestSchema = v.pipe(v.string(), v.check(isDigest, "only sha256 digests are supported"));
const sizeSchema = v.pipe(v.number(), v.safeInteger(), v.minValue(0));

const platformSchema = v.object({
  os: v.string(),
  architecture: v.string(),
  variant: v.optional(v.string()),
});

export const descriptorSchema = v.object({
  mediaType: v.optional(v.string(), ""),
  digest: digestSchema,
  size: sizeSchema,
});

export const manifestSchema = v.object({
  mediaType: v.optional(v.string()),
  config: descriptorSchema,
  layers: v.array(descriptorSchema),
});

const indexSchema = v.object({
  mediaType: v.optional(v.string()),
  manifests: v.array(
    v.object({
      ...descriptorSchema.entries,
      platform: v.optional(platformSchema),
    }),
  ),
});

const stringsSchema = v.nullish(v.array(v.string()), []);

const configSchema = v.object({
  os: v.string(),
  architecture: v.string(),
  variant: v.optional(v.string()),
  rootfs: v.object({ diff_ids: v.nullish(v.array(digestSchema), []) }),
  config: v.nullish(
    v.object({
      Entrypoint: stringsSchema,
      Cmd: stringsSchema,
      Env: stringsSchema,
      WorkingDir: v.nullish(v.string(), ""),
      User: v.nullish(v.string(), ""),
      StopSignal: v.nullish(v.string(), ""),
      Labels: v.nullish(v.record(v.string(), v.string()), {}),
      ExposedPorts: v.nullish(v.record(v.string(), v.unknown()), {}),
      Volumes: v.nullish(v.record(v.string(), v.unknown()), {}),
      Healthcheck: v.optional(v.unknown()),
      Shell: v.optional(v.unknown()),
    }),
  ),
  created: v.nullish(v.string()),
});

const wasmConfigSchema = v.object({
  os: v.string(),
  architecture: v.string(),
  layerDigests: v.array(digestSchema),
  created: v.nullish(v.string()),
});

export type Descriptor = v.InferOutput<typeof descriptorSchema>;
export type Manifest = v.InferOutput<typeof manifestSchema>;
export type Index = v.InferOutput<typeof indexSchema>;
export type Platform = v.InferOutput<typeof platformSchema>;

export interface ParsedConfig {
  readonly platform: Platform;
  /** Digests of the uncompressed layer archives, lowest first. */
  readonly diffIds: readonly string[];
  readonly config: ImageConfig;
  readonly about: ImageMetadata;
}

/** Image metadata that does not affect how a container is started. */
export interface ImageMetadata {
  readonly created?: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly exposedPorts: readonly string[];
  readonly healthCheck?: HealthCheck;
}

export const manifestBytesMax = 4 * 1024 * 1024;
export const configBytesMax = 8 * 1024 * 1024;
/** The overlayfs limit on lower layers. */
const layersMax = 500;
/**
 * Limit on an image's `VOLUME` entries, because every container of the image gets a volume for each entry.
 */
const volumesMax = 100;

export const ociTypes = {
  manifest: "application/vnd.oci.image.manifest.v1+json",
  config: "application/vnd.oci.image.config.v1+json",
  layer: "application/vnd.oci.image.layer.v1.tar",
} as const;

/** The media types of the CNCF's Wasm OCI artifact layout. */
export const wasmTypes = {
  config: "application/vnd.wasm.config.v0+json",
  layer: "application/wasm",
} as const;

/** Value of the Accept header in manifest requests. */
export const acceptedTypes = [
  "application/vnd.oci.image.index.v1+json",
  "application/vnd.docker.distribution.manifest.list.v2+json",
  "application/vnd.oci.image.manifest.v1+json",
  "application/vnd.docker.distribution.manifest.v2+json",
].join(", ");

/** Parses a manifest or an index, distinguished by content. Throws ImageError `bad-manifest`. */
export function parseManifest(
  bytes: Uint8Array,
  reference: string,
):
  | { readonly kind: "manifest"; readonly manifest: Manifest }
  | { readonly kind: "index"; readonly index: Index } {
  const json = parseJson(bytes, "the manifest", reference);
  if (isMap(json)) {
    if (json["schemaVersion"] === 1)
      throw badManifest(reference, "it uses Docker's deprecated schema 1; push it again");
    if ("manifests" in json)
      return {
        kind: "index",
        index: check(indexSchema, json, "the index", reference),
      };
  }
  const manifest = check(manifestSchema, json, "the manifest", reference);
  const type = manifest.config.mediaType;
  // Some builders and registries give the config a generic media type (JSON, HTML or octet-stream). So only
  // `application/vnd.*` types that are not an OCI or Docker image config are rejected.
  const isOther = /^application\/vnd\./.test(type) && !/\b(oci|docker)\b.*image.*json$/.test(type);
  if (type === wasmTypes.config) checkWasmLayers(manifest, reference);
  else if (isOther)
    throw badManifest(reference, `it is not a container image: its configuration is of type "${type}"`);
  if (manifest.layers.length > layersMax)
    throw badManifest(reference, `it has more than ${layersMax} layers`);
  if (manifest.config.size > configBytesMax) throw badManifest(reference, "its configuration is too large");
  return { kind: "manifest", manifest };
}

function checkWasmLayers({ layers }: Manifest, reference: string): void {
  if (layers.length === 1 && layers[0]?.mediaType === wasmTypes.layer) return;
  const found = layers.length === 1 ? `one of type "${layers[0]?.mediaType}"` : layers.length;
  const rule = `a WebAssembly artifact must have one layer of type "${wasmTypes.layer}"`;
  throw badManifest(reference, `${rule}, but it has ${found}`);
}

/** Reads an image config. The config of a WebAssembly artifact is converted to that of an image. */
function readConfig(bytes: Uint8Array, reference: string): v.InferOutput<typeof configSchema> {
  const what = "the image's configuration";
  const json = parseJson(bytes, what, reference);
  if (!isMap(json) || "rootfs" in json || json["architecture"] !== "wasm")
    return check(configSchema, json, what, reference);
  const { layerDigests, ...rest } = check(wasmConfigSchema, json, what, reference);
  const image = { ...rest, rootfs: { diff_ids: layerDigests }, config: { Entrypoint: [artifactPath] } };
  return check(configSchema, image, what, reference);
}

/** Parses an image config, and checks it against its manifest. Throws ImageError `bad-manifest`. */
export function parseConfig(bytes: Uint8Array, manifest: Manifest, reference: string): ParsedConfig {
  const parsed = readConfig(bytes, reference);
  const diffIds = parsed.rootfs.diff_ids ?? [];
  if (diffIds.length !== manifest.layers.length)
    throw badManifest(
      reference,
      `its manifest has ${manifest.layers.length} layers, but its configuration has ${diffIds.length}`,
    );
  const run = parsed.config;
  const stopSignal = run?.StopSignal ?? "";
  const healthCheck = parseHealthCheck(run?.Healthcheck, run?.Shell);
  const volumes = Object.keys(run?.Volumes ?? {});
  if (volumes.length > volumesMax) throw badManifest(reference, `it has more than ${volumesMax} volumes`);
  return {
    platform: {
      os: parsed.os,
      architecture: parsed.architecture,
      variant: parsed.variant,
    },
    diffIds,
    config: {
      entrypoint: run?.Entrypoint ?? [],
      command: run?.Cmd ?? [],
      env: run?.Env ?? [],
      workingDirectory: run?.WorkingDir ?? "",
      user: run?.User ?? "",
      ...(stopSignal === "" ? {} : { stopSignal }),
      ...(volumes.length === 0 ? {} : { volumes }),
      ...(isWasmPlatform(parsed) ? { isWasm: true } : {}),
    },
    about: {
      ...(typeof parsed.created === "string" ? { created: parsed.created } : {}),
      labels: run?.Labels ?? {},
      exposedPorts: Object.keys(run?.ExposedPorts ?? {}),
      ...omitUndefined({ healthCheck }),
    },
  };
}

/** Returns the diff IDs in an image config. Throws ImageError `bad-manifest`. */
export function diffIdsOf(bytes: Uint8Array, reference: string): readonly string[] {
  return readConfig(bytes, reference).rootfs.diff_ids ?? [];
}

/** Returns a manifest's media type, which defaults to the OCI type. */
export function mediaTypeOf(manifest: Uint8Array): string {
  const json = parseJson(manifest, "the manifest", "the image");
  const type = isMap(json) ? json["mediaType"] : undefined;
  return typeof type === "string" && type !== "" ? type : ociTypes.manifest;
}

export function badManifest(reference: string, detail: string): ImageError {
  return new ImageError(`${reference} cannot be used: ${detail}`, {
    code: "bad-manifest",
    reference,
    detail,
  });
}

function parseJson(bytes: Uint8Array, what: string, reference: string): unknown {
  try {
    return JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(bytes));
  } catch {
    throw badManifest(reference, `${what} is not JSON`);
  }
}

function check<T extends v.GenericSchema>(
  schema: T,
  value: unknown,
  what: string,
  reference: string,
): v.InferOutput<T> {
  const result = v.safeParse(schema, value);
  if (result.success) return result.output;
  const [issue] = result.issues;
  const path = v.getDotPath(issue) ?? "";
  throw badManifest(reference, `${what}${path === "" ? "" : ` at ${path}`}: ${issue.message}`);
}
