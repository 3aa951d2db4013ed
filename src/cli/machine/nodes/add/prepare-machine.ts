/** The steps of `node add` that come before an agent starts: the login, and the checks of `muster doctor`. */
import { CommandFailure } from "../../../../client/failures.ts";
import type { Host } from "../../../../client/ssh/host.ts";
import type { RootShell } from "../../../../client/ssh/root-shell.ts";
import { distributionIds, unattendedInstall } from "../../../../doctor/packages.ts";
import type { CliContext } from "../../../terminal/console.ts";
import type { UpFlags } from "../../agent/remote-up-flags.ts";
import { logInAsRoot, reporterFor } from "../root-login.ts";
import { provideBinary, type Binaries } from "./binary.ts";
import { readMachineState, type MachineState } from "./machine-state.ts";
import { RemoteAgent } from "./remote-agent.ts";

export interface AddOptions {
  readonly context: CliContext;
  readonly up: UpFlags;
  readonly binaries: Binaries;
  readonly installsPackages: boolean;
  readonly isQuiet: boolean;
}

/** A machine to which `node add` has logged in. */
export interface Machine extends MachineState {
  readonly shell: RootShell;
  readonly user: string;
  /** Prints a line of progress. */
  readonly report: (line: string) => Promise<void>;
}

const packagesTimeoutMs = 1_800_000;
/** The checks whose warnings affect the whole fleet. Most other warnings concern optional features. */
const reportedChecks = [
  "cgroups",
  "crun",
  "encryption",
  "firewall",
  "arrivals",
  "tunnel",
  "time",
  "file-system",
  "disk",
];

export async function withMachine<T>(
  host: Host,
  { context, up, isQuiet }: AddOptions,
  use: (machine: Machine) => Promise<T>,
): Promise<T> {
  const report = reporterFor(host, context, isQuiet);
  const { login, shell } = await logInAsRoot(host, context, report);
  try {
    return await use({ ...(await readMachineState(shell, up)), shell, user: login.user, report });
  } finally {
    await login.close();
  }
}

/** Installs the binary, and the packages if the user asked for them. Rejects if no agent can run there. */
export async function prepareMachine(machine: Machine, options: AddOptions): Promise<RemoteAgent> {
  const { shell, report } = machine;
  const agent = new RemoteAgent(
    shell,
    await provideBinary(shell, machine, options.binaries, report),
    options.up,
  );
  const distribution = distributionIds((await shell.run("cat /etc/os-release")).out);
  let findings = await agent.doctor();
  const isPlain = options.up.values.get("--encryption") === "off";
  const relevant = (all: typeof findings) => all.filter(({ check }) => !isPlain || check !== "encryption");
  const install = unattendedInstall(distribution, relevant(findings));
  if (options.installsPackages && install !== undefined) {
    await report(`installing ${install.packages.join(", ")}`);
    // The output is captured, so that a broken connection does not kill the package manager with SIGPIPE.
    const script = `out=$({ ${install.script}; } 2>&1) || { printf '%s\\n' "$out" >&2; exit 1; }`;
    const { ok, errors } = await shell.run(script, packagesTimeoutMs);
    if (!ok)
      throw new CommandFailure({
        code: "failed",
        message: `the package manager of ${shell.host.url} failed:\n${errors}`,
        next: "fix the cause on that machine, and run the command again",
      });
    findings = await agent.doctor();
  }
  const failed = findings.filter(({ status }) => status === "failed");
  if (failed.length > 0)
    throw new CommandFailure({
      code: "unsupported",
      message: `${shell.host.url} cannot run an agent yet`,
      places: failed.map(({ check, detail, advice }) => ({ path: check, message: `${detail}; ${advice}` })),
      next:
        options.installsPackages || unattendedInstall(distribution, failed) === undefined
          ? "fix these problems on that machine, and run the command again"
          : "add --install-packages to install the missing programs",
    });
  for (const { status, check, detail, advice } of relevant(findings))
    if (status === "warning" && reportedChecks.includes(check)) await report(`warning: ${detail}; ${advice}`);
  if (!machine.hasSystemd)
    await report("warning: systemd is not running, so the agent will not start at boot");
  return agent;
}
