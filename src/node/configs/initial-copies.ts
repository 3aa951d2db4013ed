/**
 * Embedding of the current content of each referenced config and secret in a declared spec. An embedded
 * config version is called a copy. Copies supplied in the request are ignored, because a caller could supply
 * the sealed value of someone else's secret.
 */
import type { DeploymentsApi } from "../../api/deployments.ts";
import { advise } from "../../model/problems/advice-text.ts";
import {
  configNamesOf,
  copiesLengthMax,
  copiesMax,
  copyOf,
  variableFrom,
  withoutCopies,
  type ConfigCopy,
} from "../../model/storage/config.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { copyFrom, type ConfigRepository } from "./config-repository.ts";

export interface FirstCopiesPorts {
  readonly repository: ConfigRepository;
}

export async function withFirstCopies(
  { repository }: FirstCopiesPorts,
  deployments: Pick<DeploymentsApi, "inspect">,
  spec: DeploymentSpec,
): Promise<Outcome<DeploymentSpec, Problem>> {
  const { namespace } = spec;
  const template = withoutCopies(spec.template);
  const names = configNamesOf(template);
  if (names.length === 0) return ok({ ...spec, template });
  if (names.length > copiesMax)
    return refused({
      code: "invalid-spec",
      message: `${deploymentName(spec)} uses ${names.length} configs and secrets, but the limit is ${copiesMax}`,
    });
  const source = template.oneOff?.from;
  const [read, held] = await Promise.all([
    repository.newest(namespace, names, true),
    deployments.inspect({ namespace, name: source ?? spec.name }),
  ]);
  if (source !== undefined && !held.ok) return held;
  const own = held.ok ? (held.value.spec.template.configs ?? []) : [];
  const stored = read.ok ? read.value.map(copyFrom) : [];
  // A one-off run prefers the config copies of its source deployment. Other deployments prefer the store, and
  // fall back to the copies that they already have.
  const known = source === undefined ? [...stored, ...own] : [...own, ...stored];
  const name = names.find((one) => copyOf(known, one) === undefined);
  if (name !== undefined && !read.ok) return read;
  if (name !== undefined)
    return refused({
      code: "invalid-spec",
      message: `${deploymentName(spec)} uses ${name}, but the namespace ${namespace} has no such secret or config; nothing was changed`,
      ...advise`set it first: ${{ kind: "set-secret", namespace, name }}, or ${{ kind: "set-config", namespace, name }}`,
    });
  const configs = names.flatMap((one) => copyOf(known, one) ?? []);
  const problem = copiesProblem(spec, configs);
  return problem === undefined ? ok({ ...spec, template: { ...template, configs } }) : refused(problem);
}

/**
 * Returns an error if the embedded config contents are too large, or if a variable refers to binary content.
 */
export function copiesProblem(spec: DeploymentSpec, copies: readonly ConfigCopy[]): Problem | undefined {
  for (const { name, binary } of copies) {
    const variable = binary === true ? variableFrom(spec.template, name) : undefined;
    if (variable !== undefined)
      return {
        code: "invalid-spec",
        message: `${deploymentName(spec)} uses ${name} in the variable ${variable}, but a variable cannot hold binary content; nothing was changed`,
        next: `mount ${name} as a file, or change its content to UTF-8 text`,
      };
  }
  if (copies.reduce((sum, { content }) => sum + Buffer.byteLength(content), 0) <= copiesLengthMax)
    return undefined;
  return {
    code: "invalid-spec",
    message: `the configs and secrets of ${deploymentName(spec)} would exceed ${copiesLengthMax / 1024} KiB in total; nothing was changed`,
    next: "move large files into the image or onto a volume",
  };
}
