/**
 * Embedding of the current content of each referenced config and secret in a declared spec.
 * Embedded configs in the request are ignored, because a caller could supply
 * the sealed value of someone else's secret.
 */
import type { DeploymentsApi } from "../../api/deployments.ts";
import { advise } from "../../model/problems/advice-text.ts";
import {
  configNamesOf,
  embeddedLengthMax,
  embeddedConfigsMax,
  embeddedConfigOf,
  variableFrom,
  withoutEmbeddedConfigs,
} from "../../model/storage/config.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { embeddedConfigFrom, type ConfigRepository } from "./config-repository.ts";
import type { EmbeddedConfig } from "../../model/storage/sources.ts";
import { StaleFallback, unconfirmedAbsence } from "./config-values.ts";

export interface InitialConfigsPorts {
  readonly repository: ConfigRepository;
}

export async function withInitialConfigs(
  { repository }: InitialConfigsPorts,
  deployments: Pick<DeploymentsApi, "inspect">,
  spec: DeploymentSpec,
): Promise<Outcome<DeploymentSpec, Problem>> {
  const { namespace } = spec;
  const template = withoutEmbeddedConfigs(spec.template);
  const names = configNamesOf(template);
  if (names.length === 0) return ok({ ...spec, template });
  if (names.length > embeddedConfigsMax)
    return refused({
      code: "invalid-spec",
      message: `${deploymentName(spec)} uses ${names.length} configs and secrets, but the limit is ${embeddedConfigsMax}`,
    });
  const source = template.oneOff?.from;
  const stale = new StaleFallback();
  const [read, held] = await Promise.all([
    repository.newest(namespace, names, stale),
    deployments.inspect({ namespace, name: source ?? spec.name }),
  ]);
  if (source !== undefined && !held.ok) return held;
  const own = held.ok ? (held.value.spec.template.configs ?? []) : [];
  const stored = read.ok ? read.value.map(embeddedConfigFrom) : [];
  // A one-off run prefers the embedded configs of its source deployment. Other deployments prefer the store, and
  // fall back to the configs that they already have.
  const known = source === undefined ? [...stored, ...own] : [...own, ...stored];
  const name = names.find((one) => embeddedConfigOf(known, one) === undefined);
  if (name !== undefined && !read.ok) return read;
  if (name !== undefined && stale.isUsed)
    return refused(unconfirmedAbsence(`the secret or config ${namespace}/${name}`, namespace));
  if (name !== undefined)
    return refused({
      code: "invalid-spec",
      message: `${deploymentName(spec)} uses ${name}, but the namespace ${namespace} has no such secret or config; nothing was changed`,
      ...advise`set it first: ${{ kind: "set-secret", namespace, name }}, or ${{ kind: "set-config", namespace, name }}`,
    });
  const configs = names.flatMap((one) => embeddedConfigOf(known, one) ?? []);
  const problem = embeddedConfigsProblem(spec, configs);
  return problem === undefined ? ok({ ...spec, template: { ...template, configs } }) : refused(problem);
}

/**
 * Returns an error if the embedded config contents are too large, or if a variable refers to binary content.
 */
export function embeddedConfigsProblem(
  spec: DeploymentSpec,
  configs: readonly EmbeddedConfig[],
): Problem | undefined {
  for (const { name, binary } of configs) {
    const variable = binary === true ? variableFrom(spec.template, name) : undefined;
    if (variable !== undefined)
      return {
        code: "invalid-spec",
        message: `${deploymentName(spec)} uses ${name} in the variable ${variable}, but a variable cannot hold binary content; nothing was changed`,
        next: `mount ${name} as a file, or change its content to UTF-8 text`,
      };
  }
  if (configs.reduce((sum, { content }) => sum + Buffer.byteLength(content), 0) <= embeddedLengthMax)
    return undefined;
  return {
    code: "invalid-spec",
    message: `the configs and secrets of ${deploymentName(spec)} would exceed ${embeddedLengthMax / 1024} KiB in total; nothing was changed`,
    next: "move large files into the image or onto a volume",
  };
}
