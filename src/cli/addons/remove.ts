import { ProblemError } from "../../model/problems/problem.ts";
import { errorMessage } from "../../model/error-message.ts";
import { sanitize } from "../../model/sanitize.ts";
import type { StoreKey } from "../../model/storage/store.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { allKnown } from "../../model/deployment/listed-deployment.ts";
import { readAll } from "../../client/queries/known-views.ts";
import { CommandFailure } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { waitUntilGone } from "../../client/waiting/wait.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import { waitWithProgress } from "../deployments/wait-with-progress.ts";
import { deletionLine, waitTimeoutMsDefault } from "../deployments/writes.ts";
import { connect, explicitNamespace, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag } from "../terminal/flags.ts";
import { deploymentTarget } from "../terminal/target.ts";
import { findAddOn } from "./add-on-names.ts";
import { listInstalledAddons, addonNameOf } from "./declaration.ts";
import { markRemoval } from "./leftover-store.ts";
import { findEndedBackups } from "../../client/queries/ended-backups.ts";
import { endAcceptedKey } from "../../model/storage/ended-backups.ts";

const storeLines = {
  deleted: "the add-on's store was deleted\n",
  kept: "the add-on's store is kept, and is used again if you reinstall the add-on\n",
  none: "",
} as const;

export function registerRemove(program: Program, context: CliContext): void {
  program
    .command("remove")
    .argument("<name>", "NAME or NAMESPACE/NAME, as listed by muster add")
    .option("--data", "also delete the add-on's store")
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), waitTimeoutMsDefault)
    .action(async (given, options, command) => {
      const flags = command.optsWithGlobals();
      const target = deploymentTarget(given, flags.namespace);
      const namespace = given.includes("/") ? target.namespace : explicitNamespace(command, flags, context);
      const client = connect(flags, context);
      const defaultName = findAddOn(target.name)?.name;
      const named = async () =>
        (await client.deployments(namespace)).filter(
          ({ name }) => name === target.name || name === defaultName,
        );
      allKnown(await readAll(named), "it is not known whether it is an add-on");
      const added = await listInstalledAddons(client, namespace);
      const exact = added.filter(({ name }) => name === target.name);
      // `muster add ingress` creates a deployment named `entrance`, so `muster remove ingress` falls back to
      // that name. An add-on deployment that is really named `ingress` takes precedence.
      const found =
        exact.length > 0
          ? exact
          : added.filter(({ name, spec }) => name === defaultName && addonNameOf(spec) === defaultName);
      if (found.length > 1)
        throw usageFailure(
          `the add-on ${given} is installed more than once: ${found.map(deploymentName).join(", ")}`,
          "select one with NAMESPACE/NAME",
        );
      const [view] = found;
      const ended = view === undefined ? await acceptEnd(client, namespace, target.name, options) : undefined;
      if (ended !== undefined)
        return show(
          context,
          flags,
          ended,
          () => `${deploymentName(ended)}: the end of its backups is accepted\n${storeLines[ended.store]}`,
        );
      if (view === undefined)
        throw new CommandFailure({
          code: "not-found",
          message: `no add-on named ${given} is installed`,
          next: "muster add lists the installed add-ons; muster delete NAME deletes any other deployment",
        });
      const key = { namespace: view.namespace, name: view.name };
      const hasStore = (await client.stores.list(key.namespace)).some(({ name }) => name === key.name);
      const response = await client.delete(key);
      await waitWithProgress(context, options.timeout, (wait) => waitUntilGone(client, key, response, wait));
      const leftovers = await findAddOn(addonNameOf(view.spec))
        ?.leftovers?.(key, client)
        .catch((error: unknown) => `cannot check what the add-on leaves behind: ${errorMessage(error)}`);
      if (leftovers !== undefined) await context.console.writeError(`warning: ${sanitize(leftovers)}\n`);
      // The store is deleted only after the deployment, because a running add-on would create the store
      // again.
      const isDeleted = options.data === true && (await deleteStore(client, key));
      const store = isDeleted ? "deleted" : hasStore && options.data !== true ? "kept" : "none";
      if (store === "kept") await markRemoval(client, key);
      await show(
        context,
        flags,
        { ...key, ...response, store },
        () => deletionLine(key, true) + storeLines[store],
      );
    });
}

/** Accepts the end of a backup add-on that is already deleted. Returns undefined if no such add-on has the name. */
async function acceptEnd(
  client: MusterClient,
  namespace: string | undefined,
  name: string,
  { data }: { readonly data?: true },
): Promise<(StoreKey & { readonly changed: true; readonly store: "deleted" | "kept" }) | undefined> {
  const stores = (await client.stores.list(namespace)).filter((store) => store.name === name);
  // An add-on that is still being deleted counts too.
  const found = await findEndedBackups(client, stores, []);
  if (found.length > 1)
    throw usageFailure(
      `the backups of several add-ons have ended: ${found.map(({ addOn }) => deploymentName(addOn)).join(", ")}`,
      "select one with NAMESPACE/NAME",
    );
  const key = found[0]?.addOn;
  if (key === undefined) return undefined;
  if (data === true) await deleteStore(client, key);
  // The content differs each time, so that the key gets a newer version than the status.
  else await client.stores.put(key, endAcceptedKey, new Date().toISOString());
  return { ...key, changed: true, store: data === true ? "deleted" : "kept" };
}

/** Deletes the store. Returns false if it does not exist. */
async function deleteStore(client: MusterClient, store: StoreKey): Promise<boolean> {
  try {
    await client.stores.delete(store);
    return true;
  } catch (error) {
    if (!(error instanceof ProblemError)) throw error;
    const { problem } = error;
    if (problem.code === "not-found") return false;
    const message = `the add-on was removed, but its store could not be deleted: ${problem.message}`;
    throw new ProblemError({ ...problem, message }, { cause: error });
  }
}
