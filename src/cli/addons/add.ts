import { hasCode } from "../../model/problems/problem.ts";
import { leaseStoreName } from "../../model/storage/store.ts";
import type { Quota } from "../../model/quota/quota.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { withoutControlChars } from "../../model/sanitize.ts";
import type { Instance } from "../../addons/addon.ts";
import { addonTable } from "../../addons/table.ts";
import { apply } from "../../applying/apply.ts";
import { AgentUnreachable } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { parseName } from "../../manifest/values/fields.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import { writeManifests } from "../deployments/apply/manifest.ts";
import { showWrites, waitTimeoutMsDefault } from "../deployments/writes.ts";
import { connect, explicitNamespace, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag } from "../terminal/flags.ts";
import { formatTable } from "../terminal/table.ts";
import { displayName, findAddOn } from "./add-on-names.ts";
import { listInstalledAddons, buildAddonDeclaration, addonNameOf, requireAddon } from "./declaration.ts";
import { refuseExposed } from "../../applying/deployments/permission-check.ts";
import { refuseForeignStore, unmarkRemoval } from "./leftover-store.ts";
import { parametersHelp, readParameters } from "./parameters.ts";
import { quotaCovering } from "../../model/quota/quota.ts";
import { isUpgraded } from "../../client/earlier-release.ts";

export function registerAdd(program: Program, context: CliContext): void {
  program
    .command("add")
    .argument("[add-on]", "the add-on to install or update (default: list all add-ons and where they run)")
    .argument(
      "[parameters...]",
      "KEY=VALUE, KEY=@FILE, KEY=- to read standard input, or KEY= to unset a parameter",
    )
    .option(
      "--name <name>",
      "the deployment's name, to run a second instance (default: the add-on's default name)",
      flag(parseName),
    )
    .option("--manifest", "print the add-on's manifest without applying it")
    .option(
      "--keep-data",
      "use the existing values in the add-on's store, even if an editor may have written them",
    )
    .option("--no-wait", "do not wait until the add-on is running")
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), waitTimeoutMsDefault)
    .addHelpText("after", ({ command }) => {
      const named = findAddOn(command.args[0]);
      return named === undefined
        ? "\nmuster add ADD-ON --help lists the parameters of an add-on."
        : parametersHelp(named).trimEnd();
    })
    .action(async (name, args, options, command) => {
      const { wait, ...flags } = command.optsWithGlobals();
      const namespace = explicitNamespace(command, flags, context);
      const client = connect(flags, context);
      if (name === undefined) return show(context, flags, await listAddons(client, namespace), formatList);
      const addon = requireAddon(name);
      const self = { namespace: namespace ?? addon.namespace, name: options.name ?? addon.name };
      if (self.name === leaseStoreName && addon.name !== self.name)
        throw usageFailure(
          `the name ${self.name} belongs to another add-on`,
          "choose another name with --name",
        );
      const typed = await readParameters(addon, args, context.console);
      const withoutAgent = (error: unknown): undefined => {
        if (options.manifest === true && error instanceof AgentUnreachable) return undefined;
        throw error;
      };
      const before = await activeSpecOf(client, self).catch(withoutAgent);
      if (before !== undefined && addonNameOf(before) !== addon.name)
        throw usageFailure(
          `${deploymentName(self)} already exists and is not the add-on ${displayName(addon.name)}`,
          "choose another name with --name or another namespace with -n, or delete that deployment first",
        );
      const quota = await quotaOf(client, self).catch(withoutAgent);
      // A version that is stored while a machine has protocol 6 reaches machines without the field.
      const supportsReach =
        before?.template.reach !== undefined || (await isUpgraded(client).catch(withoutAgent));
      const { declarations, declaring, kept } = buildAddonDeclaration(
        addon,
        self,
        typed,
        before,
        quota,
        supportsReach,
      );
      const printNote = async (line: string): Promise<void> => {
        if (flags.json !== true) await context.console.writeError(withoutControlChars(`${line}\n`));
      };
      const noteKept = async (): Promise<void> => {
        if (kept.length > 0)
          await printNote(`note: these parameters keep their values: ${kept.join(", ")}; KEY= unsets one`);
      };
      if (options.manifest === true) {
        await noteKept();
        return writeManifests(context, flags, declarations);
      }
      // The add-on's own check may already send a login to the repository.
      for (const { spec } of declarations) await refuseExposed(client, spec);
      for (const { spec } of declarations)
        await addon.check?.(declaring, client, {
          spec,
          signal: context.console.interrupted,
          note: printNote,
        });
      if (before === undefined && options.keepData !== true) await refuseForeignStore(client, self);
      const {
        writes,
        left: _left,
        ...rest
      } = await apply(client, { declarations }, { acceptsMissingImages: true });
      if (writes.length > 0) await noteKept();
      if (before === undefined && writes.length > 0) await unmarkRemoval(client, self);
      await showWrites(context, client, writes, { ...flags, ...(wait ? { wait } : {}) }, rest);
      if (addon.hint !== undefined) await printNote(await addon.hint(declaring, client));
    });
}

async function activeSpecOf(client: MusterClient, self: Instance): Promise<DeploymentSpec | undefined> {
  try {
    const { spec, status } = await client.inspect(self);
    return status === "active" ? spec : undefined;
  } catch (error) {
    if (hasCode(error, "not-found")) return undefined;
    throw error;
  }
}

async function quotaOf(client: MusterClient, { namespace }: Instance): Promise<Quota | undefined> {
  return quotaCovering(await client.namespacesAndPatterns(), namespace)?.quota;
}

async function listAddons(client: MusterClient, namespace: string | undefined) {
  const views = await listInstalledAddons(client, namespace);
  return addonTable.map(({ name, summary }) => ({
    name,
    summary,
    added: views
      .filter(({ spec }) => addonNameOf(spec) === name)
      .map((view) => ({ deployment: deploymentName(view), running: view.running, desired: view.desired })),
  }));
}

function formatList(programs: Awaited<ReturnType<typeof listAddons>>): string {
  const rows = programs.map(({ name, summary, added }) => [
    displayName(name),
    added.map(({ deployment, running, desired }) => `${deployment} ${running}/${desired}`).join(", "),
    summary,
  ]);
  return formatTable(["PROGRAM", "ADDED", "WHAT IT DOES"], rows);
}
