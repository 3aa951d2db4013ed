/**
 * Add-ons as deployments: builds an add-on's declaration, and identifies the add-on that a deployment runs.
 */
import type { DeploymentDeclaration } from "../../model/deployment/declaration.ts";
import { hostsLabel } from "../../model/permissions/lookups.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { Quota } from "../../model/quota/quota.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import type { InstallContext, Instance, Addon, Values } from "../../addons/addon.ts";
import { parseManifests } from "../../applying/manifests.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { nearest } from "../../manifest/validation/nearest.ts";
import { usageFailure } from "../terminal/failure.ts";
import { withLimits } from "./add-on-limits.ts";
import { addOnNames, displayName, findAddOn } from "./add-on-names.ts";
import { defaultsOf, launchCommand, parseLaunchCommand, secretsFolder } from "./launch-command.ts";
import { helpHintOf } from "./parameters.ts";

/**
 * The label that holds the add-on's name. The name is also in the container command, but users with the
 * viewer role cannot see commands.
 */
const programLabel = "muster.program";

/**
 * Returns the name of the add-on that a deployment runs, or undefined if it is not an add-on. Any editor
 * could set the label, so the template must also have the `api` field, which only an operator can set.
 */
export function addonNameOf({ template }: DeploymentSpec): string | undefined {
  return template.api === undefined ? undefined : template.labels[programLabel];
}

export function requireAddon(name: string): Addon {
  const found = findAddOn(name);
  if (found !== undefined) return found;
  const suggestion = nearest(name, addOnNames);
  const hint = suggestion === undefined ? "" : `; did you mean ${suggestion}?`;
  throw usageFailure(`unknown add-on ${JSON.stringify(name)}${hint}`, "muster add lists the add-ons");
}

export async function listInstalledAddons(
  client: MusterClient,
  namespace: string | undefined,
): Promise<readonly DeploymentView[]> {
  const all = await client.deployments(namespace);
  return all
    .filter(isKnown)
    .filter(({ spec, status }) => status === "active" && addonNameOf(spec) !== undefined);
}

export interface AddonDeclaration {
  readonly declarations: readonly DeploymentDeclaration[];
  readonly declaring: InstallContext;
  /** Names of the parameters that keep their previous values. */
  readonly kept: readonly string[];
}

/**
 * Builds an add-on's declaration. The parameters come from the installed spec (`before`), and the command
 * line (`typed`) overrides them. Throws if a required parameter is missing or a value is invalid.
 */
export function buildAddonDeclaration(
  program: Addon,
  self: Instance,
  typed: Values,
  before: DeploymentSpec | undefined,
  quota: Quota = {},
  supportsReach = true,
): AddonDeclaration {
  const containers = before?.template.containers ?? [];
  const old = containers.map(({ command = [] }) => parseLaunchCommand(command)).find(Boolean)?.given ?? {};
  const sealed = new Map(
    containers.flatMap(({ files }) => files.map(({ path, content }) => [path, content])),
  );
  const given: Record<string, string> = {};
  const secrets: Record<string, string> = {};
  const kept: string[] = [];
  let hosts: string | undefined;
  for (const { name, secret, hostsOf } of program.parameters) {
    const value = typed[name] ?? (secret ? sealed.get(`${secretsFolder}/${name}`) : old[name]);
    if (value === undefined || value === "") continue;
    (secret ? secrets : given)[name] = value;
    if (typed[name] === undefined) kept.push(name);
    // A kept secret is sealed, so its hosts are known only from the label.
    if (hostsOf) hosts = kept.includes(name) ? before?.template.labels[hostsLabel] : hostsOf(value).join();
  }
  const missing = program.parameters.filter(
    ({ name, required }) => required && !given[name] && !secrets[name],
  );
  if (missing.length > 0)
    throw usageFailure(
      `${displayName(program.name)} needs ${missing.map(({ name, help }) => `${name}= (${help})`).join(" and ")}`,
      helpHintOf(program),
    );
  const declaring = { self, values: { ...defaultsOf(program), ...given }, secrets: Object.keys(secrets) };
  const validationError = program.fault?.(declaring);
  if (validationError !== undefined) throw usageFailure(validationError, helpHintOf(program));
  const container = {
    image: "muster",
    command: launchCommand({ program: program.name, self, given }),
    user: "65534:65534",
    readOnlyRoot: true,
    capabilities: { drop: ["ALL"] },
    files: Object.entries(secrets).map(([name, content]) => ({
      path: `${secretsFolder}/${name}`,
      secret: true,
      content,
    })),
  };
  const document = {
    ...program.manifest(declaring, container),
    ...(program.namesServer?.(declaring) && supportsReach && { reach: ["machines"] }),
    ...self,
    labels: { [programLabel]: program.name, ...(hosts && { [hostsLabel]: hosts }) },
  };
  const read = parseManifests([{ file: program.name, text: JSON.stringify(document) }], self.namespace);
  if (!read.ok) throw new ProblemError(read.error);
  const declarations = read.value.map((one) => ({
    ...one,
    spec: withLimits(program.name, one.spec, quota, before),
  }));
  return { declarations, declaring, kept };
}
