/** Parses the argument that selects a deployment or one of its replicas. */
import type { DeploymentKey } from "../../api/deployments.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { labelOf } from "../../model/deployment/dns-label.ts";
import { namePattern, parseName } from "../../manifest/values/fields.ts";
import { usageFailure } from "./failure.ts";
import { holderNameOf } from "../../model/storage/guest-volume.ts";
import { volumePrefix } from "../../format/volume-names.ts";
import { patternSyntax } from "../../model/permissions/namespace-pattern.ts";

export interface Target {
  readonly key: DeploymentKey;
  readonly replica: number | undefined;
}

/**
 * Converts a Compose service or project name to its Muster name, such as `my_db` to `my-db`. Returns any
 * other text unchanged.
 */
function asDeclared(text: string): string {
  const name = /^[a-z0-9][\w.-]*$/i.test(text) && /[A-Z_.]/.test(text) ? labelOf(text) : text;
  return namePattern.test(name) ? name : text;
}

/** Also converts `volume:uploads` to the name of that volume's holder. */
function asStored(text: string): string {
  return text.startsWith(volumePrefix)
    ? holderNameOf(asDeclared(text.slice(volumePrefix.length)))
    : asDeclared(text);
}

/** Parses a name, and also accepts its Compose spelling. */
export function parseNameArgument(text: string): Outcome<string, string> {
  return parseName(asDeclared(text));
}

/** Parses a namespace, or a pattern such as `pr-*`. */
export function parseSelectorArgument(text: string): Outcome<string, string> {
  if (!/[*?[]/.test(text)) return parseNameArgument(text);
  return patternSyntax.test(text)
    ? ok(text)
    : refused("is not a name or a pattern: a pattern is the start of a name and one final *, such as 'pr-*'");
}

/** Parses `NAME` or `NAMESPACE/NAME`. A namespace in the text takes precedence over `--namespace`. */
export function deploymentTarget(text: string, namespace: string): DeploymentKey {
  const parts = text.split("/").map(asStored);
  const [first = "", second] = parts;
  const key = second === undefined ? { namespace, name: first } : { namespace: first, name: second };
  if (parts.length > 2 || !namePattern.test(key.name) || !namePattern.test(key.namespace))
    throw usageFailure(
      `${JSON.stringify(text)} is not a valid deployment name`,
      "use NAME, or NAMESPACE/NAME; a name has at most 63 lowercase letters, digits or '-', and starts and ends with a letter or digit",
    );
  return key;
}

/** Like `deploymentTarget`, with an optional `/REPLICA` suffix. A numeric last part is always a replica. */
export function replicaTarget(text: string, namespace: string): Target {
  const parts = text.split("/");
  const last = parts.at(-1) ?? "";
  if (parts.length < 2 || !/^\d{1,9}$/.test(last))
    return { key: deploymentTarget(text, namespace), replica: undefined };
  return { key: deploymentTarget(parts.slice(0, -1).join("/"), namespace), replica: Number(last) };
}
