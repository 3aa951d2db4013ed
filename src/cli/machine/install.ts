/** `install` and `uninstall`: manage the agent's systemd service. */
import { chmod, mkdir, readFile, rename, unlink, writeFile } from "node:fs/promises";
import { existsSync } from "node:fs";
import { dirname, isAbsolute, join, resolve } from "node:path";
import { runProgram } from "../../linux/run-program.ts";
import { errorMessage } from "../../model/error-message.ts";
import { ProblemError } from "../../model/problem.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { CommandFailure } from "../../client/failures.ts";
import { createRoot, dataDirectoryOf, show, socketOf, type Program } from "../root.ts";
import { selfCommand } from "./self-command.ts";
import { systemdUnit, unitMark } from "./systemd-unit.ts";
import { registerUp } from "./up.ts";

const unitPathDefault = "/etc/systemd/system/muster.service";
const systemctlTimeoutMs = 60_000;
/** Options of `muster up` that name files. */
const pathFlags: ReadonlySet<string> = new Set(["config", "inviteFile", "cniNetwork"]);

export interface ServiceAnswer {
  readonly unit: string;
  readonly changed: boolean;
  /** Whether systemd is running the service. Always false on a machine without systemd. */
  readonly started: boolean;
  readonly note?: string;
}

export function registerInstall(program: Program, context: CliContext): void {
  program
    .command("install")
    .argument("[flags...]", "flags of `muster up` for the service; put -- before them")
    .option("--dry-run", "print the unit and change nothing")
    .option("--no-start", "neither enable nor start it")
    .option("--unit <path>", "where the unit is written", unitPathDefault)
    .action(async (flags, options, command) => {
      const given = command.optsWithGlobals();
      const dataDirectory = dataDirectoryOf(given, context);
      const socket = resolve(socketOf(given, context));
      const isElsewhere = socket !== join(dataDirectory, "muster.sock");
      const words = isElsewhere ? ["--socket", socket, ...flags] : flags;
      const control = [...words, dataDirectory].find((word) => /\p{Cc}/u.test(word));
      if (control !== undefined)
        throw usageFailure(`${JSON.stringify(control)} holds a control character, which no unit can carry`);
      await checkFlags(flags, context);
      const unit = `${unitMark}\n${systemdUnit({ command: selfCommand(), dataDirectory, flags: words })}`;
      if (options.dryRun === true) {
        await context.console.write(given.json === true ? `${JSON.stringify({ unit })}\n` : unit);
        return;
      }
      const answer = await install(unit, options.unit, options.start);
      await show(context, given, answer, ({ started, note, changed }) =>
        [
          `${options.unit}: ${changed ? "written" : "unchanged"}`,
          started ? "the agent is enabled and started; muster status shows it" : (note ?? "not started"),
          "",
        ].join("\n"),
      );
    });
}

export function registerUninstall(program: Program, context: CliContext): void {
  program
    .command("uninstall")
    .option("--unit <path>", "where the unit is", unitPathDefault)
    .action(async (options, command) => {
      const given = command.optsWithGlobals();
      const answer = await uninstall(options.unit);
      await show(context, given, answer, ({ changed, note }) =>
        changed
          ? `${options.unit}: removed; containers run on, and the next agent on ${dataDirectoryOf(given, context)} adopts them\n`
          : `${note ?? ""}\n`,
      );
    });
}

/**
 * Validates the flags for `up`. An invalid flag would otherwise put the service into an endless restart loop.
 */
async function checkFlags(flags: readonly string[], context: CliContext): Promise<void> {
  if (flags.length === 0) return;
  if (flags.includes("--detach"))
    throw usageFailure("a service keeps its agent in the foreground", "leave out --detach");
  if (flags.includes("--show-config"))
    throw usageFailure("a service is to run an agent, not to show settings", "leave out --show-config");
  if (flags.some((word) => /^--restore(=|$)/.test(word)))
    throw usageFailure(
      "a service starts again and again, and a fleet is restored once",
      "run muster up --detach --restore FILE, then muster down --keep, then install without it",
    );
  const quiet: CliContext = {
    ...context,
    console: { ...context.console, write: async () => {}, complain: async () => {} },
  };
  let complaint = "";
  const program = createRoot(context.env);
  program
    .exitOverride()
    .configureOutput({ writeOut: () => {}, writeErr: (text: string) => (complaint += text) });
  registerUp(program, quiet);
  try {
    await program.parseAsync(["up", ...flags, "--show-config"], { from: "user" });
    const given = program.commands[0]?.opts() ?? {};
    if ((program.opts().host ?? program.opts().context) !== undefined)
      throw usageFailure("a service is the agent of this machine", "leave out --host and --context");
    if (given["invite"] !== undefined)
      throw usageFailure(
        "everybody on this machine can read a unit, and an invite is a secret",
        "write the token into a file that only root can read, and name that with --invite-file",
      );
    for (const [flag, path] of Object.entries(given))
      if (pathFlags.has(flag) && typeof path === "string" && !isAbsolute(path))
        throw usageFailure(
          `a service has no directory from which it could find ${path}`,
          "name it by its absolute path",
        );
  } catch (error) {
    if (complaint === "") throw error;
    throw usageFailure(
      `muster up would refuse these flags: ${
        complaint
          .trim()
          .replace(/^error: /, "")
          .split("\n")[0] ?? ""
      }`,
      "muster up --help shows what it takes",
    );
  }
}

async function install(unit: string, path: string, isToStart: boolean): Promise<ServiceAnswer> {
  const before = await unitAt(path);
  const changed = before !== unit;
  try {
    if (changed) await replaceFile(path, unit);
  } catch (error) {
    throw new ProblemError(
      {
        code: "internal",
        message: `cannot write ${path}: ${errorMessage(error)}`,
        next: "run it as root, or print the unit with --dry-run and put it where it belongs",
      },
      { cause: error },
    );
  }
  if (!isToStart) return { unit: path, changed, started: false, note: "not started, as asked" };
  if (!hasSystemd())
    return {
      unit: path,
      changed,
      started: false,
      note: "no systemd runs on this machine, so nothing was started; muster up --detach starts an agent",
    };
  await systemctl("daemon-reload");
  // A running agent keeps its containers across a restart. An agent that was started manually must be stopped
  // first.
  await systemctl("enable", "--now", nameOf(path));
  return { unit: path, changed, started: true };
}

async function uninstall(path: string): Promise<ServiceAnswer> {
  if ((await unitAt(path)) === undefined)
    return { unit: path, changed: false, started: false, note: `there is no ${path}; nothing was changed` };
  if (hasSystemd()) await systemctl("disable", "--now", nameOf(path));
  await unlink(path);
  if (hasSystemd()) await systemctl("daemon-reload");
  return { unit: path, changed: true, started: false };
}

/** Returns the existing unit file, if any. Throws if `muster install` did not write it. */
async function unitAt(path: string): Promise<string | undefined> {
  if (!existsSync(path)) return undefined;
  const text = await readFile(path, "utf8");
  if (text.startsWith(unitMark)) return text;
  throw new ProblemError({
    code: "conflict",
    message: `${path} was not written by muster install`,
    next: "move it away, or name another file with --unit",
  });
}

/** Replaces the file atomically. */
async function replaceFile(path: string, text: string): Promise<void> {
  await mkdir(dirname(path), { recursive: true });
  const aside = `${path}.${process.pid}.new`;
  await writeFile(aside, text, { mode: 0o644 });
  await chmod(aside, 0o644);
  await rename(aside, path);
}

/** Detects systemd in the same way as sd_booted(3). */
function hasSystemd(): boolean {
  return existsSync("/run/systemd/system");
}

function nameOf(path: string): string {
  return path.split("/").at(-1) ?? path;
}

async function systemctl(...words: readonly string[]): Promise<void> {
  const { exitCode, stderr } = await runProgram(["systemctl", ...words], { timeoutMs: systemctlTimeoutMs });
  if (exitCode === 0) return;
  throw new CommandFailure({
    code: "internal",
    message: `systemctl ${words.join(" ")} ended with ${exitCode}: ${stderr.trim()}`,
    next: "systemctl status muster and journalctl -u muster say more",
  });
}
