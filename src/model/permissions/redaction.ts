/** Redaction for viewers: hides the parts of a spec that may contain passwords. */
import type { Probe, ProbeAction, Probes, Hook } from "../container/probe.ts";
import { withoutHashes } from "./password-hash.ts";
import type { ContainerTemplate, DeploymentSpec, ReplicaTemplate } from "../deployment/spec.ts";
import { withRemoteOptions } from "../storage/remote-volume.ts";

/**
 * The placeholder for a redacted value. A spec that contains the placeholder is rejected, so a redacted spec
 * cannot be applied.
 */
export const withheld = "muster-withheld";
/** Replaces the name of a deployment that the caller may not see. */
export const otherDeployment = "a deployment of another namespace";

const hide: Change = () => withheld;

/** Applies `change` to the private texts, and `changeHashes` to `programs` and `labels`. */
export function withheldSpec(
  spec: DeploymentSpec,
  change = hide,
  changeHashes = withheldHashes,
): DeploymentSpec {
  const { labels, programs } = changeHashes({ labels: spec.template.labels, programs: spec.programs });
  return {
    ...spec,
    ...(programs && { programs }),
    template: { ...withPrivateTexts(spec.template, change), labels },
  };
}

/**
 * Redacts password hashes in `programs` and `labels`, where basic authentication for proxies is configured.
 * Everything else in those fields is public.
 */
export function withheldHashes<Plain>(value: Plain): Plain {
  return JSON.parse(withoutHashes(JSON.stringify(value), withheld));
}

export function hasWithheld({ template, programs = {} }: DeploymentSpec): boolean {
  let isFound = JSON.stringify([programs, template.labels]).includes(withheld);
  withPrivateTexts(template, (text) => {
    isFound ||= text.startsWith(withheld);
    return text;
  });
  return isFound;
}

type Change = (text: string) => string;

function withPrivateTexts(original: ReplicaTemplate, change: Change): ReplicaTemplate {
  const template = withRemoteOptions(original, change);
  const mapContent = <T extends { content: string }>(one: T): T => ({ ...one, content: change(one.content) });
  return {
    ...template,
    ...(template.document === undefined ? {} : { document: change(template.document) }),
    initContainers: template.initContainers.map((one) => mapContainerTexts(one, change)),
    containers: template.containers.map((one) => mapContainerTexts(one, change)),
    ...(template.ownConfigs && { ownConfigs: template.ownConfigs.map(mapContent) }),
    ...(template.configSets && {
      configSets: template.configSets.map(({ name, entries }) => ({
        name,
        entries: entries.map((one) => (one.text === undefined ? one : { ...one, text: change(one.text) })),
      })),
    }),
    ...(template.configs && { configs: template.configs.map(mapContent) }),
  };
}

function mapContainerTexts(container: ContainerTemplate, change: Change): ContainerTemplate {
  const { entrypoint, command, env, files, probes, postStart, preStop } = container;
  return {
    ...container,
    ...(entrypoint === undefined ? {} : { entrypoint: mapArguments(entrypoint, change) }),
    ...(command === undefined ? {} : { command: mapArguments(command, change) }),
    env: mapValues(env, (value) => (typeof value === "string" ? change(value) : value)),
    files: files.map((file) =>
      file.content === undefined ? file : { ...file, content: change(file.content) },
    ),
    probes: mapProbeTexts(probes, change),
    ...(postStart === undefined ? {} : { postStart: mapHookTexts(postStart, change) }),
    ...(preStop === undefined ? {} : { preStop: mapHookTexts(preStop, change) }),
  };
}

function mapProbeTexts(probes: Probes, change: Change): Probes {
  const { startup, readiness, liveness } = probes;
  const ofProbe = (probe: Probe): Probe => ({ ...probe, action: mapHookTexts(probe.action, change) });
  return {
    ...probes,
    ...(startup === undefined ? {} : { startup: ofProbe(startup) }),
    ...(readiness === undefined ? {} : { readiness: ofProbe(readiness) }),
    ...(liveness === undefined ? {} : { liveness: ofProbe(liveness) }),
  };
}

function mapHookTexts<Action extends Hook | ProbeAction>(hook: Action, change: Change): Action {
  if (hook.kind === "exec") return { ...hook, command: mapArguments(hook.command, change) };
  if (hook.kind !== "http") return hook;
  return { ...hook, path: `/${change(hook.path.slice(1))}`, headers: mapValues(hook.headers, change) };
}

/** A viewer gets one placeholder, so that a redacted command does not reveal its number of arguments. */
function mapArguments(args: readonly string[], change: Change): readonly string[] {
  return (change === hide ? args.slice(0, 1) : args).map(change);
}

export function mapValues<T>(
  map: Readonly<Record<string, T>>,
  change: (value: T, key: string) => T,
): Record<string, T> {
  return Object.fromEntries(Object.entries(map).map(([key, value]) => [key, change(value, key)]));
}
