/**
 * Builds the spec for `run --rm` and `run --from`. With `--from`, the flags override the manifest of the
 * source deployment.
 */
import { requireRole } from "../../../applying/deployments/permission-check.ts";
import { imageAsWritten } from "../../../model/images/own-image.ts";
import type { Pin } from "../../../model/images/pin.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { localVolumeMountsOf, mainContainer } from "../../../model/deployment/template.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { visibleContent } from "../../../model/container/secret-file.ts";
import { oneOffFrom, randomRunName } from "../../../client/one-off/source-spec.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { deploymentFields } from "../../../manifest/tables/deployment-fields.ts";
import type { WrittenFields } from "../../../manifest/tables/field.ts";
import { allRows, writtenContainer, writtenSpec } from "../../../manifest/tables/spec-fields.ts";
import type { Written } from "../../../manifest/schemas/text-schemas.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { replicaTarget } from "../../terminal/target.ts";
import { ownFlags } from "../run/flags.ts";
import { checked, manifestOf, specOfRun, type RunLine } from "../run/flags-to-spec.ts";
import { escapeReferences } from "../../../model/container/expansion.ts";

interface FromLine extends Omit<RunLine, "image"> {
  readonly from: string;
  readonly container: string | undefined;
  /** Returns the source with the edits of its project. */
  readonly edited: (view: DeploymentView) => Promise<DeploymentView>;
}

export interface OneOffRun {
  readonly spec: DeploymentSpec;
  readonly pins: readonly Pin[];
}

export async function oneOffOf(
  line: RunLine | FromLine,
  client: () => MusterClient,
  signal: AbortSignal,
): Promise<OneOffRun> {
  if (line.typed(ownFlags.restart).some((policy) => policy !== "never"))
    throw usageFailure(
      "--restart cannot be used with a one-off run, which runs only once",
      "omit --restart, or declare a job and set its tries field",
    );
  const run =
    "from" in line
      ? await specFromDeployment(line, client(), signal)
      : { spec: await specFromFlags(line, signal), pins: [] };
  if (run.spec.replicas !== 1 || run.spec.place?.everywhere === true)
    throw usageFailure("a one-off run must have exactly one replica", "omit --replicas and --everywhere");
  if (run.spec.sleep !== undefined) throw usageFailure("a one-off run cannot sleep", "omit --scale-min 0");
  return run;
}

function isNamed({ typed }: Pick<RunLine, "typed">): boolean {
  return deploymentFields.name.flags.some((flag) => typed(flag).length > 0);
}

async function specFromFlags(line: RunLine, signal: AbortSignal): Promise<DeploymentSpec> {
  const spec = await specOfRun(line, signal);
  const own = localVolumeMountsOf(spec.template).find(({ shared }) => shared !== true);
  if (own !== undefined && !isNamed(line))
    throw usageFailure(
      `the volume ${own.volume} would belong only to this run, and would be left behind under a random name`,
      "use --from NAME to mount the volumes of a deployment, or --name so that the next run with that name reuses the volume",
    );
  const name = isNamed(line) ? spec.name : randomRunName(spec.name);
  return { ...spec, name, template: { ...spec.template, restart: "never", oneOff: {} } };
}

async function specFromDeployment(
  line: FromLine,
  client: MusterClient,
  signal: AbortSignal,
): Promise<OneOffRun> {
  const { key, replica } = replicaTarget(line.from, line.namespace);
  await requireRole(client, "editor", "a one-off run");
  const view = await line.edited(await client.inspect(key));
  const { missing } = view.spec.template;
  if (missing !== undefined && view.spec.replicas === 0)
    throw usageFailure(
      `the deployment ${key.name} cannot run without ${missing}`,
      "apply what is missing first",
    );
  const all = [...view.spec.template.containers, ...view.spec.template.initContainers];
  const chosen =
    line.container === undefined
      ? mainContainer(view.spec.template)
      : all.find(({ name }) => name === line.container);
  if (chosen === undefined)
    throw usageFailure(
      `the deployment ${key.name} has no container ${line.container}`,
      `its containers are ${all.map(({ name }) => name).join(", ")}`,
    );
  const slot = replica ?? 0;
  const holder = view.replicas.find((one) => one.replica === slot);
  if (holder === undefined && view.desired > 0 && slot >= view.desired)
    throw usageFailure(
      `the deployment ${key.name} has no replica ${slot}`,
      `muster inspect ${deploymentName(key)} lists its replicas`,
    );
  const flags = await manifestOf({ ...line, image: imageAsWritten(chosen.image) }, signal);
  const { mounts, files } = mainContainer(
    checked(
      { name: key.name, image: chosen.image, mounts: flags["mounts"], files: flags["files"] },
      key.namespace,
    ).template,
  );
  const taken = new Set([...mounts.map(({ target }) => target), ...files.map(({ path }) => path)]);
  const { command, ...kept } = chosen;
  const copied = oneOffFrom(
    view,
    {
      ...kept,
      // As in Docker, overriding the entrypoint drops the command.
      ...(command === undefined || flags["entrypoint"] !== undefined ? {} : { command }),
      mounts: chosen.mounts.filter(({ target }) => !taken.has(target)),
      files: chosen.files.filter(({ path }) => !taken.has(path)),
    },
    replica,
  );
  const { containers: _containers, initContainers: _none, ...top } = writtenSpec(copied);
  const name = isNamed(line) ? flags["name"] : copied.name;
  const spec = checked(
    {
      ...mergeFlags(
        { ...top, ...writtenContainer(mainContainer(copied.template)) },
        chosen.expand === true ? withoutReferences(flags) : flags,
      ),
      name,
    },
    key.namespace,
  );
  // A manifest omits the secrets that are not sealed, which are those from the project's folder.
  const unsealed = chosen.files.filter(
    (file) => !taken.has(file.path) && visibleContent(file) !== file.content,
  );
  // Keep the source container's name, because the agent finds the source's secret files by container name.
  const named = spec.template.containers.map((one) => ({
    ...one,
    name: chosen.name,
    files: one.files.map((file) => unsealed.find(({ path }) => path === file.path) ?? file),
  }));
  const shouldPull = flags["pull"] === "always";
  return {
    spec: { ...spec, template: { ...spec.template, containers: named } },
    pins: shouldPull ? [] : (view.pins ?? []),
  };
}

/** Merges the flags into `base`. A flag replaces a string or a command line, and adds to a list or a map. */
function mergeFlags(base: WrittenFields, flags: WrittenFields): WrittenFields {
  const given = allRows.flatMap(({ name, flags: [flag] }) => {
    const value = flags[name];
    if (value === undefined) return [];
    const isLines = name === "env" || flag?.repeats === "lines";
    const isReplaced = name === "command" || name === "entrypoint";
    return [
      [
        name,
        isReplaced ? value : merged(base[name], isLines && isList(value) ? mapOf(value) : value),
      ] as const,
    ];
  });
  return { ...base, ...Object.fromEntries(given) };
}

function isList(value: Written): value is readonly Written[] {
  return Array.isArray(value);
}

function mapOf(lines: readonly Written[]): Written {
  const texts = lines.filter((line) => typeof line === "string");
  return Object.fromEntries(
    texts.map((line) => [line.slice(0, line.indexOf("=")), line.slice(line.indexOf("=") + 1)]),
  );
}

function merged(base: Written | undefined, over: Written | undefined): Written | undefined {
  if (over === undefined) return base;
  if (base === undefined || typeof base === "string" || typeof over === "string") return over;
  if (isList(base)) return isList(over) ? [...new Set([...base, ...over])] : over;
  if (isList(over)) return over;
  return {
    ...base,
    ...Object.fromEntries(Object.entries(over).map(([key, one]) => [key, merged(base[key], one)])),
  };
}

/** Escapes the command line's own texts, so that the source's `expand` leaves a shell's `$$` unchanged. */
function withoutReferences<Flags extends Readonly<Record<string, unknown>>>(flags: Flags): Flags {
  const { entrypoint, command, env } = flags;
  const escaped: object = JSON.parse(JSON.stringify({ entrypoint, command, env }), (_key, value: unknown) =>
    typeof value === "string" ? escapeReferences(value) : value,
  );
  return { ...flags, ...escaped };
}
