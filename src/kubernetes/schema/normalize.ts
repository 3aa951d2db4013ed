/** The first stage of validation, which also accepts the partial objects of a server-side apply. */
import type { KubernetesObject } from "../object.ts";
import { policyKinds, resourceOf } from "../resources.ts";
import { isMap } from "../../model/is-map.ts";
import { checkType } from "./check-types.ts";
import { type Findings, refuseAt } from "./findings.ts";
import { depthMax, isTooDeep, type JsonMap, mapAt, mapValues } from "./json.ts";
import { convertVersion, isPredecessor } from "./old-versions.ts";
import { describeUnsupportedKind, isMonitoringKind } from "./other-kinds.ts";
import { rootField } from "./type-table.ts";

export interface Validation extends Findings {
  /** Absent if there are errors. The caller decides whether unknown fields refuse the object. */
  readonly object?: KubernetesObject;
}

export interface ValidationOptions {
  /** The namespace of an object that names none. */
  readonly namespace?: string | undefined;
}

/**
 * Checks the kind and the JSON types, and returns the stored form: in the current API version, with its
 * namespace, with `stringData` in `data`, and without nulls, unknown fields and `status`.
 */
export function normalizeObject(value: unknown, { namespace = "default" }: ValidationOptions): Validation {
  const findings: Findings = { errors: [], unknownFields: [], notes: [] };
  const object = checkKind(value, findings);
  if (!isMap(object) || findings.errors.length > 0) return findings;
  const metadata = mapAt(object, "metadata");
  if (!metadata["name"]) {
    const message = metadata["generateName"] ? "is required; replace generateName with name" : "is required";
    return { ...findings, errors: [{ path: ["metadata", "name"], message }] };
  }
  if (resourceOf(String(object["kind"]))?.namespaced === false) delete metadata["namespace"];
  else metadata["namespace"] ||= namespace;
  return {
    ...findings,
    object: (object["kind"] === "Secret" ? foldStringData(object) : object) as KubernetesObject,
  };
}

function checkKind(value: unknown, findings: Findings): unknown {
  const refuse = refuseAt(findings, []);
  if (!isMap(value)) return refuse([], "an object must be a map with apiVersion, kind and metadata");
  if (isTooDeep(value)) return refuse([], `an object may be nested at most ${depthMax} levels deep`);
  const { apiVersion, kind } = value;
  if (typeof kind !== "string" || kind === "")
    return refuse(["kind"], "must name a kind, such as Deployment");
  if (typeof apiVersion === "string" && (isMonitoringKind(apiVersion, kind) || policyKinds.includes(kind))) {
    const metadata = checkType(value["metadata"] ?? {}, "ObjectMeta", ["metadata"], findings);
    return mapValues({ ...value, metadata, status: null }, (item) => item ?? undefined);
  }
  const resource = resourceOf(kind);
  if (resource === undefined || resource.storage === "computed")
    return refuse(["kind"], describeUnsupportedKind(kind));
  const { type } = rootField(resource);
  if (apiVersion === resource.apiVersion) return checkType(value, type, [], findings);
  if (typeof apiVersion !== "string" || !isPredecessor(apiVersion, resource.apiVersion))
    return refuse(["apiVersion"], `must be ${resource.apiVersion} for the kind ${kind}`);
  return checkType(convertVersion(value, resource.apiVersion, findings.notes), type, [], findings);
}

function foldStringData({ stringData, ...secret }: JsonMap): JsonMap {
  if (!isMap(stringData)) return secret;
  const encoded = mapValues(stringData, (text) => Buffer.from(String(text)).toString("base64"));
  return { ...secret, data: { ...mapAt(secret, "data"), ...encoded } };
}
