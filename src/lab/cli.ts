/** `muster lab`: commands that run a test fleet on a single machine. */
import { rmdirSync } from "node:fs";
import { join, resolve } from "node:path";
import type { CliContext } from "../cli/terminal/console.ts";
import { selfCommand } from "../cli/machine/self-command.ts";
import { usageFailure } from "../cli/terminal/failure.ts";
import { CommandFailure } from "../client/failures.ts";
import {
  flag,
  flags,
  parseCount,
  parseFailureTimeoutFactor,
  parseListen,
  parseMirror,
  parseRegistry,
} from "../cli/terminal/flags.ts";
import { parseTransport } from "../cli/machine/agent/transport-settings.ts";
import { show, type Program } from "../cli/root.ts";
import { formatTable } from "../cli/terminal/table.ts";
import { parseViewSize } from "../model/fleet/view-size.ts";
import { reportLabErrors } from "./failure.ts";
import type { LabLocation } from "./lab-file.ts";
import { Lab, machinesMax, switchName, type MachineStatus } from "./lab.ts";

const machinesDefault = 3;
const defaultName = "lab";
const labsDirectory = "/var/lib/muster-lab";

export interface LabFlags {
  readonly dir?: string;
  readonly name?: string;
}

export function labLocationOf(flags: LabFlags, env: CliContext["env"]): LabLocation {
  const named = env["MUSTER_LAB"];
  if (flags.name === undefined && named !== undefined && !parseLabName(named).ok)
    throw usageFailure("$MUSTER_LAB is not a name of 1 to 8 lower-case letters and digits");
  const name = flags.name ?? named ?? defaultName;
  return { name, directory: resolve(flags.dir ?? join(labsDirectory, name)) };
}

export function parseLabName(text: string) {
  return /^[a-z0-9]{1,8}$/.test(text)
    ? ({ ok: true, value: text } as const)
    : ({ ok: false, error: "is not a name of 1 to 8 lower-case letters and digits" } as const);
}

/** Parses `n3=dist/muster` into a machine name and the binary that it runs. */
function parseMachineProgram(text: string) {
  const [, machine, path] = /^(n\d+)=(.+)$/.exec(text) ?? [];
  return machine !== undefined && path !== undefined
    ? ({ ok: true, value: [machine, resolve(path)] as const } as const)
    : ({ ok: false, error: "is not of the form MACHINE=PATH, as in n3=/opt/muster-0.1" } as const);
}

function parseMachines(text: string) {
  const names = text.split(",").map((name) => name.trim().toLowerCase());
  return names.every((name) => /^n\d+$/.test(name))
    ? ({ ok: true, value: names } as const)
    : ({ ok: false, error: "is not a list of machines such as n3,n4" } as const);
}

/** Returns a function that creates a `lab` subcommand with the options that select the lab. */
function labCommands(program: Program) {
  const lab = program.command("lab");
  return (name: string, description: string) =>
    lab
      .command(name)
      .description(description)
      .option("--name <name>", `lab name (default: $MUSTER_LAB, or ${defaultName})`, flag(parseLabName))
      .option("--dir <dir>", `directory of the lab's disks (default: ${labsDirectory}/NAME)`);
}

export function registerLab(program: Program, context: CliContext): void {
  const command = labCommands(program);

  registerUp(command, context);

  command("status", "show the machines of the lab").action(async (_options, self) => {
    const globals = self.optsWithGlobals();
    await reportLabErrors(async () => {
      await show(
        context,
        globals,
        await Lab.open(labLocationOf(globals, context.env)).status(),
        formatStatus,
      );
    });
  });

  command("down", "stop the lab and remove all its data").action(async (_options, self) => {
    const globals = self.optsWithGlobals();
    await reportLabErrors(async () => {
      const place = labLocationOf(globals, context.env);
      const isGone = await Lab.down(place);
      removeEmpty(labsDirectory);
      await show(context, globals, { name: place.name, removed: isGone }, ({ removed }) =>
        removed ? "the lab was removed\n" : "there was no lab\n",
      );
    });
  });

  command("exec", "run a command on a machine of the lab")
    .argument(
      "<machine>",
      `such as n1, r3 for the router of n3, or ${switchName} for the network between the machines`,
    )
    .argument(
      "<command...>",
      'the command to run; put -- before it. The command "muster" runs the machine\'s own binary',
    )
    .action(async (machine, argv, _options, self) => {
      const globals = self.optsWithGlobals();
      await reportLabErrors(async () => {
        const args = Lab.open(labLocationOf(globals, context.env)).commandFor(machine, argv, process.cwd());
        const child = Bun.spawn([...args], { stdio: ["inherit", "inherit", "inherit"] });
        const code = await child.exited;
        context.exitCode = code;
      });
    });

  registerChanges(command, context);
}

function registerUp(command: ReturnType<typeof labCommands>, context: CliContext): void {
  command("up", "start simulated machines on this computer and join them into a fleet")
    .argument("[machines]", "number of machines", flag(parseCount), machinesDefault)
    .option(
      "--plain-http-registry <host:port>",
      "registry to access over HTTP without TLS; may be repeated",
      flags(parseRegistry),
      [],
    )
    .option(
      "--registry-mirror <registry=host:port>",
      "mirror to try first for a registry's images; may be repeated",
      flags(parseMirror),
      [],
    )
    .option(
      "--nat <machines>",
      "put each of these machines behind its own NAT router",
      flags(parseMachines),
      [],
    )
    .option("--random-ports", "make the routers pick a random source port for each connection")
    .option(
      "--empty <machines>",
      "boot these machines without an agent, such as n2,n3",
      flags(parseMachines),
      [],
    )
    .option("--view-size <number>", "give the fleet partial views of this size", flag(parseViewSize))
    .option("--lossy-disks", "give each machine a disk that loses unsynced writes at a power cut")
    .option("--vm-dir <dir>", "guest from muster vm prepare, which all machines share", (path) =>
      resolve(path),
    )
    .option(
      "--metrics-listen <address>",
      "address on which each machine serves its metrics, such as [::]:9440",
      flag(parseListen),
    )
    .option(
      "--failure-timeout-factor <number>",
      "multiply each machine's failure detector timeouts by 1 to 10, for a busy computer (default: 1)",
      flag(parseFailureTimeoutFactor),
    )
    .option(
      "--transport <name>",
      "transport of all machines: tls or websocket (default: tls)",
      flag(parseTransport),
    )
    .option(
      "--program <machine=path>",
      "run a different muster binary on this machine; may be repeated",
      flags(parseMachineProgram),
      [],
    )
    .action(async (machines, options, self) => {
      if (machines < 1 || machines > machinesMax)
        throw usageFailure(`the number of lab machines must be between 1 and ${machinesMax}`);
      if (options.randomPorts === true && options.nat.length === 0)
        throw usageFailure("--random-ports applies only to NAT routers", "add --nat, as in --nat n2,n3");
      if (process.getuid?.() !== 0)
        throw usageFailure("a lab needs root to create network namespaces and mounts");
      const globals = self.optsWithGlobals();
      await reportLabErrors(async () => {
        const signal = context.console.interrupted;
        const starting = Lab.up(labLocationOf(globals, context.env), {
          machines,
          binary: selfCommand(),
          plainHttpRegistries: options.plainHttpRegistry,
          registryMirrors: options.registryMirror.map((pair) => pair.join("=")),
          metricsListen: options.metricsListen,
          hasLossyDisks: options.lossyDisks,
          behindNat: options.nat.flat(),
          hasRandomPorts: options.randomPorts,
          empty: options.empty.flat(),
          viewSize: options.viewSize,
          vmDir: options.vmDir,
          failureTimeoutFactor: options.failureTimeoutFactor,
          transport: options.transport === undefined ? undefined : [options.transport],
          programs: new Map(options.program),
          signal,
        });
        const up = await starting.catch((error: unknown) => {
          if (!signal.aborted) throw error;
          throw new CommandFailure({
            code: "interrupted",
            message: "interrupted; the lab was removed",
          });
        });
        await show(context, globals, await up.status(), formatStatus);
      });
    });
}

function removeEmpty(directory: string): void {
  try {
    rmdirSync(directory);
  } catch {
    // The directory does not exist, or contains another lab.
  }
}

/** Registers the commands that break and repair machines and links. */
function registerChanges(command: ReturnType<typeof labCommands>, context: CliContext): void {
  /** Runs a change on the lab and prints its outcome. */
  const change = async (
    globals: LabFlags & { readonly json?: true },
    outcome: string | ((lab: Lab) => string),
    act: (lab: Lab) => Promise<void>,
  ) =>
    reportLabErrors(async () => {
      const lab = Lab.open(labLocationOf(globals, context.env));
      await act(lab);
      const done = typeof outcome === "string" ? outcome : outcome(lab);
      await show(context, globals, { done }, () => `${done}\n`);
    });

  command("kill", "cut a machine's power, killing its agent and containers immediately")
    .argument("<machine>")
    .argument("[others...]", "machines that lose power at the same instant")
    .action(async (machine, others, _options, self) =>
      change(
        self.optsWithGlobals(),
        `${[machine, ...others].join(", ")} ${others.length === 0 ? "is" : "are"} off`,
        (lab) => lab.kill(machine, ...others),
      ),
    );
  command("start", "power a machine on again, with its disk preserved")
    .argument("<machine>")
    .action(async (machine, _options, self) =>
      change(
        self.optsWithGlobals(),
        (lab) => `${machine} is on, and ${lab.hasAgent(machine) ? "its agent is ready" : "has no agent"}`,
        (lab) => lab.start(machine),
      ),
    );
  command("kill-agent", "kill only a machine's agent; its containers keep running")
    .argument("<machine>")
    .action(async (machine, _options, self) =>
      change(self.optsWithGlobals(), `the agent of ${machine} is dead`, (lab) => lab.killAgent(machine)),
    );
  command("start-agent", "start a machine's agent again")
    .argument("<machine>")
    .option("--program <path>", "the muster binary that the machine runs from now on")
    .action(async (machine, { program }, self) =>
      change(self.optsWithGlobals(), `the agent of ${machine} is ready`, (lab) =>
        lab.startAgent(machine, program === undefined ? undefined : resolve(program)),
      ),
    );
  command("cut", "partition a machine from another machine, or from all others")
    .argument("<machine>")
    .argument("[other]")
    .action(async (machine, other, _options, self) =>
      change(
        self.optsWithGlobals(),
        `${machine} and ${other ?? "all others"} cannot reach each other`,
        (lab) => lab.cut(machine, other),
      ),
    );
  command("heal", "heal network partitions: between two machines, around one machine, or everywhere")
    .argument("[machine]")
    .argument("[other]")
    .action(async (machine, other, _options, self) =>
      change(
        self.optsWithGlobals(),
        machine === undefined
          ? "all machines can reach each other"
          : `${machine} and ${other ?? "all others"} can reach each other`,
        (lab) => lab.heal(machine, other),
      ),
    );
}

function formatStatus(machines: readonly MachineStatus[]): string {
  return formatTable(
    ["MACHINE", "ADDRESS", "POWER", "AGENT", "CONTAINERS", "CUT FROM", "LOG"],
    machines.map((one) => [
      one.name,
      one.routerAddress === undefined ? one.address : `${one.address} behind ${one.routerAddress}`,
      one.power,
      one.agent,
      String(one.containers),
      one.cutFrom.join(","),
      one.log,
    ]),
  );
}
