/** `install` and `uninstall`: manage the agent's systemd service. */
import { chmod, mkdir, readFile, rename, rm, unlink, writeFile } from "node:fs/promises";
import { existsSync, realpathSync } from "node:fs";
import { dirname, isAbsolute, join, resolve } from "node:path";
import { runProgram } from "../../../linux/run-program.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import type { CliContext } from "../../terminal/console.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { CommandFailure } from "../../../client/failures.ts";
import { createRoot, dataDirectoryOf, show, socketOf, type AgentFlags, type Program } from "../../root.ts";
import { childCommand, selfCommand } from "../self-command.ts";
import { hasIdentity } from "../../../node/data-directory.ts";
import {
  combineFlags,
  flagUsesOf,
  lastValueOf,
  oneTimeFlags,
  withoutDropped,
  type FlagUse,
} from "./kept-flags.ts";
import { proxyFileOf, proxyFileText } from "./proxy-file.ts";
import { replaceablePart, requireRootOwned } from "./root-owned.ts";
import {
  dockerDropIn,
  quoted,
  systemdUnit,
  unitMark,
  unitPathDefault,
  upArgumentsOf,
} from "./service-unit.ts";
import { registerUp, settingsOf } from "../agent/up.ts";
import { shownSettings, type ShownSetting } from "../agent/up-settings.ts";

const systemctlTimeoutMs = 60_000;
const binDirectory = "/usr/local/bin";
/** Options of `muster up` that name files. */
const pathFlags: ReadonlySet<string> = new Set(["config", "inviteFile", "cniNetwork"]);

export interface ServiceResult {
  readonly unit: string;
  readonly changed: boolean;
  /** Whether systemd is running the service. Always false on a machine without systemd. */
  readonly started: boolean;
  readonly note?: string;
}

export function registerInstall(program: Program, context: CliContext): void {
  program
    .command("install")
    .argument("[flags...]", "flags to pass to `muster up` in the service; put -- before them")
    .option(
      "--drop <flag>",
      "remove a flag of an earlier install, such as zone or label=KEY; the others are kept (repeatable)",
      (name: string, names: readonly string[] | undefined) => [...(names ?? []), name],
    )
    .option("--dry-run", "print the unit and change nothing")
    .option("--no-start", "write the unit, but do not enable or start it")
    .option("--unit <path>", "path of the unit file", unitPathDefault)
    .action(async (flags, options, command) => {
      const parsedFlags = command.optsWithGlobals();
      const request = { ...parsedFlags, flags, dropped: options.drop ?? [] };
      const { dataDirectory, args, notes } = await serviceFlags(options.unit, request, context);
      const control = [...args, dataDirectory].find((word) => /\p{Cc}/u.test(word));
      if (control !== undefined)
        throw usageFailure(
          `${JSON.stringify(control)} contains a control character, which is not allowed in a systemd unit`,
        );
      const proxy = await proxyVariables(await checkFlags(args, context), context);
      const proxyPath = proxyFileOf(options.unit);
      const proxyFile = proxy !== "" || existsSync(proxyPath) ? proxyPath : undefined;
      const own = selfCommand();
      const copy = pathOfCopy(own);
      await requireRootOwned(copy ? [dirname(copy)] : own);
      const unit = `${unitMark}\n${systemdUnit({ command: copy ? [copy] : own, dataDirectory, flags: args, proxyFile })}`;
      if (parsedFlags.json !== true)
        for (const note of [...notes, ...(copy ? [`the service runs a copy that root owns, ${copy}`] : [])])
          await context.console.writeError(`note: ${note}\n`);
      if (options.dryRun === true) {
        await context.console.write(parsedFlags.json === true ? `${JSON.stringify({ unit })}\n` : unit);
        return;
      }
      const result = await install({ unit, proxy, copy }, options.unit, options.start);
      const inEffect = ["--data-dir", dataDirectory, ...args];
      await show(context, parsedFlags, { ...result, flags: inEffect }, ({ started, note, changed }) =>
        [
          `${options.unit}: ${changed ? "written" : "unchanged"}`,
          `flags: ${inEffect.map(quoted).join(" ")}`,
          ...(proxy === ""
            ? []
            : [`${proxyPath}: has this shell's proxy variables, which apply from the agent's next start`]),
          ...(started ? ["the agent is enabled and started; check it with muster status"] : []),
          ...(note === undefined ? [] : [note]),
          "",
        ].join("\n"),
      );
    });
}

export function registerUninstall(program: Program, context: CliContext): void {
  program
    .command("uninstall")
    .option("--unit <path>", "path of the unit file", unitPathDefault)
    .action(async (options, command) => {
      const parsedFlags = command.optsWithGlobals();
      const result = await uninstall(options.unit);
      await show(context, parsedFlags, result, ({ changed, note }) =>
        changed
          ? `${options.unit}: removed; containers keep running, and the next agent on ${dataDirectoryOf(parsedFlags, context)} adopts them\n`
          : `${note ?? ""}\n`,
      );
    });
}

/** Returns the path for a copy of this binary, if a user other than root can replace the original. */
function pathOfCopy(own: readonly string[]): string | undefined {
  const isCopied = own.length === 1 && own.some(replaceablePart) && existsSync(binDirectory);
  return isCopied ? join(realpathSync(binDirectory), "muster") : undefined;
}

interface FlagRequest extends AgentFlags {
  readonly flags: readonly string[];
  readonly dropped: readonly string[];
}

/** Returns the service's data directory and other flags, which include those of the unit at `path`. */
async function serviceFlags(
  path: string,
  request: FlagRequest,
  context: CliContext,
): Promise<{ dataDirectory: string; args: readonly string[]; notes: readonly string[] }> {
  const program = createRoot(context.env);
  registerUp(program, context);
  const options = [program, ...program.commands].flatMap((command) => command.options);
  const earlier = withoutDropped(flagUsesOf(await earlierArguments(path), options), request.dropped, options);
  const given = flagUsesOf(request.flags, options);
  const isChosen = request.dataDir !== undefined || Boolean(context.env["MUSTER_DATA_DIR"]);
  const dataDirectory =
    (isChosen ? undefined : lastValueOf(earlier, "--data-dir")) ?? dataDirectoryOf(request, context);
  const ownSocket = join(dataDirectory, "muster.sock");
  const hasSocket =
    request.socket !== undefined || (!request.dataDir && Boolean(context.env["MUSTER_SOCKET"]));
  const socket = hasSocket ? resolve(socketOf(request, context)) : ownSocket;
  const args = combineFlags(
    earlier.filter(({ name }) => name !== "--data-dir" && !(hasSocket && name === "--socket")),
    [...(socket === ownSocket ? [] : [{ name: "--socket", words: ["--socket", socket] }]), ...given],
  );
  const has = (uses: readonly FlagUse[], flag: string): boolean => uses.some(({ name }) => name === flag);
  const lost = oneTimeFlags.filter((flag) => has(earlier, flag) && !has(given, flag));
  // With neither an invite nor --join, the agent would create a fleet of its own.
  if (lost.includes("--invite-file") && !has([...earlier, ...given], "--join") && !hasIdentity(dataDirectory))
    throw usageFailure(
      "this machine has not joined a fleet yet, and the service's --invite-file is not kept",
      "pass --invite-file again, or add --drop invite-file to create a new fleet",
    );
  const notes = lost.map((flag) => `${flag} is not kept; pass it again if the machine has not joined yet`);
  return { dataDirectory, args, notes };
}

async function earlierArguments(path: string): Promise<readonly string[]> {
  const text = existsSync(path) ? await readFile(path, "utf8") : "";
  const words = text.startsWith(unitMark) ? upArgumentsOf(text) : [];
  if (words !== undefined) return words;
  throw new ProblemError({
    code: "conflict",
    message: `the ExecStart line of ${path} has been edited, and its flags cannot be read`,
    next: "move that file away, and run muster install with all flags",
  });
}

/**
 * Validates the flags for `up`. An invalid flag would otherwise put the service into an endless restart loop.
 * Returns the resulting settings if there are flags.
 */
async function checkFlags(
  flags: readonly string[],
  context: CliContext,
): Promise<readonly ShownSetting[] | undefined> {
  if (flags.length === 0) return undefined;
  if (flags.includes("--detach"))
    throw usageFailure("a systemd service must run the agent in the foreground", "remove --detach");
  if (flags.includes("--show-config"))
    throw usageFailure(
      "a systemd service must run the agent, but --show-config only prints settings",
      "remove --show-config",
    );
  if (flags.some((word) => /^--restore(=|$)/.test(word)))
    throw usageFailure(
      "a systemd service cannot use --restore: the flag would apply at every restart, but a fleet can be restored only once",
      "run muster up --detach --restore FILE, then muster down --keep, then install without --restore",
    );
  let shown = "";
  const quiet: CliContext = {
    ...context,
    console: {
      ...context.console,
      write: async (data) => void (shown += String(data)),
      writeError: async () => {},
    },
  };
  let errorOutput = "";
  const program = createRoot(context.env);
  program
    .exitOverride()
    .configureOutput({ writeOut: () => {}, writeErr: (text: string) => (errorOutput += text) });
  registerUp(program, quiet);
  try {
    await program.parseAsync(["up", ...flags, "--show-config", "--json"], { from: "user" });
    const parsedFlags = program.commands[0]?.opts() ?? {};
    if ((program.opts().host ?? program.opts().context) !== undefined)
      throw usageFailure(
        "a systemd service can only run the agent of this machine",
        "remove --host and --context",
      );
    if (parsedFlags["invite"] !== undefined)
      throw usageFailure(
        "a systemd service cannot use --invite: the token is a secret, and every user on this machine can read a unit file",
        "write the token to a file that only root can read, and pass that with --invite-file",
      );
    for (const [flag, path] of Object.entries(parsedFlags))
      if (pathFlags.has(flag) && typeof path === "string" && !isAbsolute(path))
        throw usageFailure(
          `a systemd service cannot resolve the relative path ${path}`,
          "use an absolute path",
        );
    const settings: readonly ShownSetting[] = JSON.parse(shown);
    return settings;
  } catch (error) {
    if (errorOutput === "") throw error;
    throw usageFailure(
      `muster up would refuse these flags: ${
        errorOutput
          .trim()
          .replace(/^error: /, "")
          .split("\n")[0] ?? ""
      }`,
      "see muster up --help for the valid flags",
    );
  }
}

/** Returns the text of the proxy file, which is empty unless the agent has the WebSocket transport. */
async function proxyVariables(
  flagged: readonly ShownSetting[] | undefined,
  context: CliContext,
): Promise<string> {
  const text = proxyFileText(context.env);
  if (text === "") return "";
  // The service itself reports an invalid settings file.
  const settings = flagged ?? (await settingsOf({}, {}, context).then(shownSettings, () => []));
  return settings.some(({ setting, value }) => setting === "transport" && value.includes("websocket"))
    ? text
    : "";
}

async function install(
  { unit, proxy, copy }: { readonly unit: string; readonly proxy: string; readonly copy: string | undefined },
  path: string,
  isToStart: boolean,
): Promise<ServiceResult> {
  const before = await unitAt(path);
  const changed = before !== unit;
  try {
    if (copy) await replaceFile(copy, await readFile(childCommand()[0] ?? ""), 0o755);
    if (proxy !== "") await replaceFile(proxyFileOf(path), proxy, 0o600);
    if (changed) await replaceFile(path, unit, 0o644);
    await replaceFile(dockerDropInOf(path), dockerDropIn(nameOf(path), copy ? [copy] : selfCommand()), 0o644);
  } catch (error) {
    throw new ProblemError(
      {
        code: "internal",
        message: `cannot write ${path}: ${errorMessage(error)}`,
        next: "run the command as root, or print the unit with --dry-run and install it yourself",
      },
      { cause: error },
    );
  }
  if (!isToStart) return { unit: path, changed, started: false, note: "not started, because of --no-start" };
  if (!hasSystemd())
    return {
      unit: path,
      changed,
      started: false,
      note: "systemd is not running on this machine, so nothing was started; start an agent with muster up --detach",
    };
  await systemctl("daemon-reload");
  // `--now` starts the service only if it is not running. An agent that was started manually must be stopped
  // first; its containers keep running in the meantime.
  await systemctl("enable", "--now", nameOf(path));
  const note = `an agent that was already running keeps its old flags until systemctl restart ${nameOf(path)}`;
  return { unit: path, changed, started: true, ...(changed && before !== undefined && { note }) };
}

async function uninstall(path: string): Promise<ServiceResult> {
  if ((await unitAt(path)) === undefined)
    return {
      unit: path,
      changed: false,
      started: false,
      note: `${path} does not exist; nothing was changed`,
    };
  if (hasSystemd()) await systemctl("disable", "--now", nameOf(path));
  await unlink(path);
  for (const file of [proxyFileOf(path), dockerDropInOf(path)]) await rm(file, { force: true });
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
    message: `the unit file ${path} already exists and was not written by muster install`,
    next: "move that file away, or choose another path with --unit",
  });
}

/** Replaces the file atomically. */
async function replaceFile(path: string, content: string | Uint8Array, mode: number): Promise<void> {
  await mkdir(dirname(path), { recursive: true });
  const temporaryPath = `${path}.${process.pid}.new`;
  await writeFile(temporaryPath, content, { mode, flush: true });
  await chmod(temporaryPath, mode);
  await rename(temporaryPath, path);
}

/** Detects systemd in the same way as sd_booted(3). */
function hasSystemd(): boolean {
  return existsSync("/run/systemd/system");
}

function dockerDropInOf(path: string): string {
  return join(dirname(path), "docker.service.d", `${nameOf(path)}.conf`);
}

function nameOf(path: string): string {
  return path.split("/").at(-1) ?? path;
}

async function systemctl(...args: readonly string[]): Promise<void> {
  const { exitCode, stderr } = await runProgram(["systemctl", ...args], { timeoutMs: systemctlTimeoutMs });
  if (exitCode === 0) return;
  throw new CommandFailure({
    code: "internal",
    message: `systemctl ${args.join(" ")} exited with code ${exitCode}: ${stderr.trim()}`,
    next: "see systemctl status muster and journalctl -u muster for details",
  });
}
