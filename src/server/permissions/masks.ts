/**
 * Reversible redaction. A deployer compares specs and sends them back, as an undo does, without reading their private
 * values. It therefore gets masks: deterministic ciphertexts, which the agent decrypts only in the private fields of
 * the same deployment.
 */
import * as v from "valibot";
import { sealedPrefix } from "../../model/container/secret-file.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { isMap } from "../../model/is-map.ts";
import { passwordHashes } from "../../model/permissions/password-hash.ts";
import { mapValues, withheld, withheldHashes, withheldSpec } from "../../model/permissions/redaction.ts";
import type { DocumentSpec } from "../../model/storage/document.ts";
import type { NodeApi } from "../../node/node-api.ts";

type Direction = "mask" | "unmask";
type Keys = Pick<NodeApi, "keyedHash" | "seal">;

const prefix = `${withheld}-`;
const maskPattern = new RegExp(`${prefix}[\\w-]+`, "g");
/** A hash, without the numbers that a conversion or a restart adds to it. */
const hashPattern = /(?<!\+\d*)[\da-f]{12,64}(?![\da-f])/g;

/** Leaves a foreign mask in place, so that the agent refuses the spec. */
export function mapSpec(to: Direction, seal: Keys["seal"], spec: DeploymentSpec): DeploymentSpec {
  const at = (place: string) => (text: string) => {
    if (to === "mask") return seal.seal(text, place).replace(sealedPrefix, prefix);
    const sealed = text.replace(prefix, sealedPrefix);
    return text.startsWith(prefix) && seal.isSealedFor(sealed, place) ? (seal.open(sealed) ?? text) : text;
  };
  // A password hash may move to another deployment with its host. Another field, such as a header, could show it.
  const mapHashes = (value: unknown, place: string): unknown => {
    if (typeof value === "string")
      return value.replace(to === "mask" ? passwordHashes : maskPattern, at(place));
    if (Array.isArray(value)) return value.map((one) => mapHashes(one, place));
    return isMap(value) ? mapValues(value, (one, key) => mapHashes(one, place + JSON.stringify(key))) : value;
  };
  return withheldSpec(spec, at(`mask ${deploymentName(spec)}`), <T>(fields: T) => {
    const mapped = mapHashes(fields, `mask ${spec.namespace} `) as T;
    // A hash in a key gets no mask.
    return to === "mask" ? withheldHashes(mapped) : mapped;
  });
}

/** Returns the JSON of a declaration with its masks decrypted, unless a validation error could then quote a value. */
export function unmaskedBody(seal: Keys["seal"], json: string, schema: v.GenericSchema): string {
  try {
    const spec = mapSpec("unmask", seal, JSON.parse(json));
    return json.includes(prefix) && v.is(schema, spec) ? JSON.stringify(spec) : json;
  } catch {
    return json;
  }
}

/**
 * Returns a function that encrypts the hashes in a value with a Feistel network, which keeps their format. The result
 * depends on the namespace, so that a guess that is deployed in another namespace does not match.
 */
export function hashMapper(to: Direction, keys: Pick<Keys, "keyedHash">, namespace = "") {
  const permuted = (hash: string): string => {
    const halves = [hash.slice(0, hash.length >> 1), hash.slice(hash.length >> 1)];
    for (const round of to === "mask" ? [0, 1, 2, 3] : [3, 2, 1, 0]) {
      const [half = "", other] = round % 2 === 0 ? halves : halves.toReversed();
      const pad = keys.keyedHash(`mask ${namespace} ${round} ${other}`).slice(0, half.length);
      if (pad === "") return "";
      halves[round % 2] = (BigInt(`0x${half}`) ^ BigInt(`0x${pad}`)).toString(16).padStart(half.length, "0");
    }
    return halves.join("");
  };
  return <T>(value: T, pattern = hashPattern): T =>
    value && JSON.parse(JSON.stringify(value).replaceAll(pattern, permuted));
}

/** The sensitive fields of a release and of its entries (applying/releases/stored.ts). */
type Release = { source?: string | undefined; deployments: Entry[]; objects: Entry[] };
type Entry = { name: string; templateHash?: string | undefined; before?: Before | undefined };
type Before = Pick<Entry, "templateHash"> & Partial<Record<"pruned" | "unhashed", object>> & Texts;
type Texts = { settings?: { programs?: unknown }; content?: string | undefined };

/** Maps a release history. Without `keepsStates`, it loses the earlier states. An invalid history becomes empty. */
export function mapHistory(
  to: Direction,
  keys: Keys,
  { namespace, content }: DocumentSpec,
  keepsStates = true,
): string {
  const mapHash = hashMapper(to, keys, namespace);
  const mapEntry = ({ name, templateHash, before, ...rest }: Entry): Entry => {
    const map = (parts: object, programs?: unknown) => {
      const template = { labels: {}, initContainers: [], containers: [], ...parts };
      return mapSpec(to, keys.seal, { namespace, name, programs, template } as unknown as DeploymentSpec);
    };
    if (before !== undefined && keepsStates) {
      before.templateHash = mapHash(before.templateHash);
      before.pruned &&= map(before.pruned).template;
      before.unhashed &&= map(before.unhashed).template;
      before.content &&= map({ document: before.content }).template.document;
      if (before.settings?.programs) before.settings.programs = map({}, before.settings.programs).programs;
    }
    return { ...rest, name, templateHash: mapHash(templateHash), before: keepsStates ? before : undefined };
  };
  try {
    const { releases }: { releases: Release[] } = JSON.parse(content);
    for (const one of releases) {
      one.source = keepsStates ? mapHash(one.source) : undefined;
      [one.deployments, one.objects] = [one.deployments.map(mapEntry), one.objects.map(mapEntry)];
    }
    return JSON.stringify({ releases });
  } catch {
    return "";
  }
}
