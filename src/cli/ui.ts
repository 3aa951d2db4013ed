import { Option } from "@commander-js/extra-typings";
import { ok, refused, type Outcome } from "../model/outcome.ts";
import type { DashboardOptions } from "../addons/ui/dashboard-options.ts";
import type { WatchOptions } from "../addons/ui/terminal/fleet-watcher.ts";
import { withOwnSocket } from "../client/connection/user-socket.ts";
import { manifestText, shortManifest } from "../manifest/manifest-text.ts";
import { callersSocket, connect, explicitNamespace, type Program } from "./root.ts";
import type { CliContext } from "./terminal/console.ts";
import { usageFailure } from "./terminal/failure.ts";
import { flag } from "./terminal/flags.ts";
import { nonBlockingWriter } from "./terminal/non-blocking-writer.ts";

export function registerUi(program: Program, context: CliContext): void {
  program
    .command("ui")
    .option("--lines", "print each change as a line, for screen readers (default without a terminal)")
    .addOption(
      new Option("--web", "serve the web dashboard on 127.0.0.1 and print its URL").conflicts("lines"),
    )
    .option("--port <port>", "with --web: the port to listen on (default: any free port)", flag(parsePort))
    .option("--read-only", "with --web: disable all actions, regardless of your role")
    .action(async (_options, command) => {
      const flags = command.optsWithGlobals();
      if (flags.web !== true && (flags.port !== undefined || flags.readOnly === true))
        throw usageFailure("--port and --read-only apply only to the web dashboard", "add --web");
      if (flags.web !== true && flags.json === true)
        throw usageFailure(
          "muster ui does not support --json",
          "use muster events --follow --json for machine-readable output",
        );
      const { console, remote, env } = context;
      const socket = remote === undefined ? callersSocket(flags, context) : undefined;
      const dashboardOptions: DashboardOptions = {
        client: connect(flags, context),
        namespace: explicitNamespace(command, flags, context),
        aimed: context.aim?.advice ?? String,
        explained: (problem) =>
          socket === undefined ? problem : { ...withOwnSocket(problem, socket, env), code: problem.code },
      };
      // An unreachable agent fails the command here, before the terminal is touched or an empty page is served.
      const self = await dashboardOptions.client.self();
      if (flags.web !== true)
        return showInTerminal({ ...dashboardOptions, self }, flags.lines === true, context);
      const { runWebDashboard } = await import("../addons/ui/server/run.ts");
      await runWebDashboard({
        ...dashboardOptions,
        isReadOnly: flags.readOnly === true,
        port: flags.port ?? 0,
        signal: console.interrupted,
        input: console.input(),
        write: (text) => console.write(text),
        note: (text) => console.writeError(text),
      });
    });
}

async function showInTerminal(
  subject: WatchOptions,
  wantsLines: boolean,
  { console, env, remote }: CliContext,
): Promise<void> {
  const { terminal, interrupted: signal } = console;
  const write = (data: string | Uint8Array) => console.write(data);
  // A dumb terminal cannot move its cursor.
  if (wantsLines || terminal === undefined || env["TERM"] === "dumb") {
    const { showLines } = await import("../addons/ui/terminal/line-mode.ts");
    return showLines({ ...subject, signal, write });
  }
  const { runTerminalDashboard } = await import("../addons/ui/terminal/run.ts");
  remote?.keepOffTerminal();
  const device = { ...terminal, write: nonBlockingWriter() ?? write, input: () => console.input() };
  await runTerminalDashboard({
    ...subject,
    signal,
    device,
    hasColour: (env["NO_COLOR"] ?? "") === "",
    yamlOf: (spec) => manifestText(shortManifest(spec)),
  });
}

export function parsePort(text: string): Outcome<number, string> {
  const isPort = /^[1-9]\d{0,4}$/.test(text) && Number(text) <= 65_535;
  return isPort ? ok(Number(text)) : refused("is not a port from 1 to 65535");
}
