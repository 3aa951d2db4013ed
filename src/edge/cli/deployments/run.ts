import { networkFor, portNotes } from "../../applying/deployments/port-notes.ts";
import { orderConflicts, prerequisitesOf } from "../../manifest/order.ts";
import { manifestText, shortManifest } from "../../manifest/manifest-text.ts";
import { canonicalGuarantee } from "../../../model/lease.ts";
import type { DeploymentSpec } from "../../../model/spec.ts";
import { namePattern } from "../../manifest/fields.ts";
import { canonicalPlace, placeConflict } from "../../manifest/place.ts";
import { canonicalReach } from "../../manifest/reach.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { connect, show, type Program } from "../root.ts";
import { runCommand, templateOfFlags } from "./run-template.ts";
import { showWrites } from "./writes.ts";

export function registerRun(program: Program, context: CliContext): void {
  runCommand(program).action(async (image, args, options, command) => {
    const given = command.optsWithGlobals();
    const own = { namespace: given.namespace, name: options.name ?? nameOfImage(image) };
    const after = Object.fromEntries(options.after);
    const [conflict] = orderConflicts(after, own);
    if (conflict !== undefined) throw usageFailure(`--after ${conflict.name}: ${conflict.message}`);
    const unplaceable = placeConflict({ on: options.constraint }, own);
    if (unplaceable !== undefined) throw usageFailure(`--constraint ${unplaceable}`);
    const spec: DeploymentSpec = {
      ...own,
      replicas: options.replicas,
      template: await templateOfFlags(image, args, options, context.console.interrupted),
      ...canonicalReach({ ...options, aliases: options.alias }),
      ...prerequisitesOf(after, own.namespace),
      ...canonicalPlace({ ...options, on: options.constraint }, own.namespace),
      ...canonicalGuarantee(options.guarantee),
    };
    if (options.manifest === true) {
      await show(context, given, shortManifest(spec), manifestText);
      return;
    }
    const client = connect(given, context);
    const answer = await client.declare(spec, { createOnly: true });
    const notes = portNotes(spec, await networkFor(client, [spec]));
    await showWrites(context, client, [{ kind: "deployment", key: spec, answer, notes }], given);
  });
}

/** `registry.example.com/team/my_app:1.2` is named `my-app`. */
function nameOfImage(image: string): string {
  const path = image.replace(/@.*$/, "").split("/").at(-1) ?? "";
  const name = path.replace(/:.*$/, "").replace(/[._]+/g, "-").slice(0, 63).replace(/-+$/, "");
  if (namePattern.test(name)) return name;
  throw usageFailure(`no name can be made of ${image}`, "give one with --name");
}
