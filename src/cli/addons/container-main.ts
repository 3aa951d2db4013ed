/** The entry point of an add-on's container. */
import { join } from "node:path";
import { withoutControlChars } from "../../model/sanitize.ts";
import type { Addon, Values } from "../../addons/addon.ts";
import { addonTable } from "../../addons/table.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { socketOf } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { exitCodeOf, formatProblem, reportsOf, usageFailure } from "../terminal/failure.ts";
import { defaultsOf, parseLaunchCommand, launchSubcommand, secretsFolder } from "./launch-command.ts";

/** Runs the add-on and returns the exit code of the process. */
export async function programMain(args: readonly string[], context: CliContext): Promise<number> {
  const { console } = context;
  let pendingWrite = Promise.resolve();
  const log = (line: string): void => {
    pendingWrite = pendingWrite
      .then(() => console.write(withoutControlChars(`${line}\n`)))
      .catch(() => undefined);
  };
  try {
    const launch = parseLaunchCommand([launchSubcommand, ...args]);
    const program = addonTable.find(({ name }) => name === launch?.program);
    if (launch === undefined || program === undefined)
      throw usageFailure(
        `the Muster version on this machine has no add-on ${args[0] ?? ""}`,
        "upgrade Muster on this machine; muster add lists the available add-ons",
      );
    await program.run({
      client: new MusterClient(socketOf({}, context), console.interrupted),
      self: launch.self,
      values: { ...defaultsOf(program), ...launch.given, ...(await secretsOf(program)) },
      signal: console.interrupted,
      log,
      openAddress: async (ip) => {
        const { FloatingAddress } = await import("../../linux/network/floating-address.ts");
        return new FloatingAddress(ip);
      },
    });
    return 0;
  } catch (error) {
    if (console.interrupted.aborted) return 0;
    const reports = reportsOf(error);
    for (const { problem } of reports) await console.writeError(formatProblem(problem));
    return exitCodeOf(reports);
  } finally {
    await pendingWrite;
  }
}

async function secretsOf({ parameters }: Addon): Promise<Values> {
  const values: Record<string, string> = {};
  for (const { name } of parameters.filter(({ secret }) => secret)) {
    const file = Bun.file(join(secretsFolder, name));
    if (await file.exists()) values[name] = await file.text();
  }
  return values;
}
