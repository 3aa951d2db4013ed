/** Runs the steps of an upgrade over ssh, and logs in again when the connection breaks. */
import { randomUUID } from "node:crypto";
import * as v from "valibot";
import { AgentUnreachable, CommandFailure } from "../../../../client/failures.ts";
import { sleep } from "../../../../client/sleep.ts";
import type { Host } from "../../../../client/ssh/host.ts";
import { refuseInterrupted } from "../../../../client/ssh/login.ts";
import type { RootShell } from "../../../../client/ssh/root-shell.ts";
import { formatBytes } from "../../../../format/bytes.ts";
import { formatAge } from "../../../../format/duration.ts";
import type { CliContext } from "../../../terminal/console.ts";
import { uploadFile } from "../add/binary.ts";
import { fieldsOf } from "../add/machine-state.ts";
import { logInAsRoot, reporterFor, type Reporter, type RootLogin } from "../root-login.ts";
import {
  recordSchema,
  runsBuild,
  Superseded,
  type Agent,
  type Build,
  type Inspection,
  type Machine,
  type UpgradeRecord,
} from "./machine.ts";
import { scriptOf, stateDirectory, steps } from "./scripts.ts";
import type { Source } from "./source.ts";

export interface SshOptions {
  readonly context: CliContext;
  readonly source: Source;
  readonly timeoutMs: number;
  readonly isQuiet: boolean;
}

type Fields = ReadonlyMap<string, string>;

/** A step may wait for the package manager, including that of an earlier run. */
const stepTimeoutMs = 1_800_000;
/** `ufw limit ssh` blocks a client that connects six times in 30 s. */
const loginIntervalMs = 7000;
const bootPollMs = 2000;
const statusSchema = v.object({ id: v.string(), name: v.string(), version: v.string(), commit: v.string() });
const manualHint =
  "upgrade that machine by hand, and leave it out: install the new version in the same way as the old one, and restart the agent";

export class SshMachine implements Machine {
  readonly url: string;
  readonly report: Reporter;
  readonly #host: Host;
  readonly #options: SshOptions;
  /** The variables of the scripts. */
  readonly #variables = { run: randomUUID(), program: "", socket: "", starter: "", isPackaged: "", file: "" };
  #platform = "";
  #session: RootLogin | undefined;
  /** False before the first login and after a timeout. A failed login is then not retried. */
  #isReachable = false;

  constructor(host: Host, options: SshOptions) {
    this.url = host.url;
    this.report = reporterFor(host, options.context, options.isQuiet);
    this.#host = host;
    this.#options = options;
  }

  async inspect(): Promise<Inspection> {
    const fields = await this.#run(steps.inspect, "cannot inspect");
    const agent = this.#agentIn(fields);
    const record = parseJson(recordSchema, fields.get("record"));
    const known = agent ?? record?.agent;
    if (known !== undefined) {
      const { program, socket, starter, isPackaged } = known;
      Object.assign(this.#variables, { program, socket, starter, isPackaged: String(isPackaged) });
    }
    this.#platform = fields.get("platform") ?? "";
    return {
      agent,
      record,
      bootId: fields.get("boot") ?? "",
      isInstalled: fields.has("installed"),
      hasStarted: fields.has("started"),
      hasRebooted: fields.has("rebooted"),
    };
  }

  async stage(): Promise<Build> {
    const found = await this.inspect();
    const file = this.#options.source.fileFor(this.url, this.#platform);
    const known = file.digest === found.agent?.build.digest ? found.agent.build : file.build;
    if (known !== undefined && runsBuild(found, known)) return known;
    if (this.#variables.isPackaged === "true" && !file.isPackage)
      throw this.#unsupported(
        "was installed from the Debian package, so a binary cannot upgrade it",
        "pass the new package with --package FILE.deb",
      );
    const target = `${stateDirectory}/new-${file.digest.slice(0, 16)}${file.isPackage ? ".deb" : ""}`;
    const wasChecked = this.#variables.file === target;
    this.#variables.file = target;
    if (!(await this.#run(steps.prepareUpload, "cannot copy the new version to")).has("present")) {
      const path = await file.open(this.report);
      await this.report(`copying ${formatBytes(Bun.file(path).size)}`);
      await this.#withShell((shell) => uploadFile(shell, { path, digest: file.digest }, target));
    } else if (wasChecked && file.build !== undefined) return file.build;
    const fields = await this.#run(steps.checkUpload, "the new version cannot be installed on");
    file.build = buildIn(fields, fields.get("version") ?? "");
    return file.build;
  }

  async claim(record: UpgradeRecord): Promise<void> {
    await this.#run(steps.claim, `cannot write to ${stateDirectory} on`, { record: JSON.stringify(record) });
  }

  async install(mayRollBack: boolean): Promise<void> {
    await this.#run(steps.install, "the new version did not install or start on", {
      mayRollBack: String(mayRollBack),
    });
  }

  async rollBack(): Promise<void> {
    await this.#run(steps.rollBack, "the previous version did not install or start on");
  }

  async probe(): Promise<string | undefined> {
    return (await this.#run(steps.probe, "cannot inspect")).get("pid");
  }

  async reboot(boot: string): Promise<void> {
    const { timeoutMs } = this.#options;
    const deadline = performance.now() + timeoutMs;
    await this.#run(steps.reboot, "cannot reboot", { boot });
    for (;;) {
      await this.#pause(bootPollMs);
      // A machine that shuts down or boots can kill a script or refuse a session.
      const fields = await this.#run(steps.probe, "cannot inspect").catch((error: unknown) => {
        if (!(error instanceof CommandFailure) || error instanceof Superseded) throw error;
      });
      const hasBooted = (fields?.get("boot") ?? boot) !== boot;
      if (hasBooted && (await this.inspect()).agent !== undefined) return;
      if (performance.now() > deadline)
        throw new CommandFailure({
          code: "timeout",
          message: `${this.url} has ${hasBooted ? "rebooted, but its agent has not started" : "not shut down"} within ${formatAge(timeoutMs)}`,
          next: "look for the cause with journalctl -b on that machine",
        });
    }
  }

  async release(): Promise<void> {
    await this.#run(steps.release, "cannot remove the upgrade's files from");
  }

  /** Removes unused uploads, and logs out. After a complete run, the next `--reboot` reboots the machine again. */
  async close(isComplete: boolean): Promise<void> {
    const hasFiles = this.#isReachable && this.#variables.program !== "";
    if (hasFiles && !this.#options.context.console.interrupted.aborted) {
      this.#isReachable = false;
      await this.#run(steps.cleanUp, "cannot clean up", { isComplete: String(isComplete) }).catch(() =>
        this.report(`warning: could not clean up ${stateDirectory}`),
      );
    }
    await this.#session?.login.close();
  }

  #agentIn(fields: Fields): Agent | undefined {
    if (fields.has("source")) throw this.#unsupported("runs Muster from npm or from source", manualHint);
    if (fields.get("pid")?.includes(" ")) throw this.#unsupported("runs several agents", manualHint);
    const status = parseJson(statusSchema, fields.get("status"));
    if (status === undefined) return undefined;
    const starter = fields.get("starter");
    if (starter !== "service" && starter !== "detached")
      throw this.#unsupported(
        "has an agent that neither muster.service nor muster up --detach started",
        manualHint,
      );
    return {
      id: status.id,
      name: status.name,
      build: buildIn(fields, `${status.version} (${status.commit})`),
      program: fields.get("program") ?? "",
      socket: fields.get("socket") ?? "",
      starter,
      isPackaged: fields.has("packaged"),
      startsAtBoot: fields.has("enabled"),
    };
  }

  #unsupported(reason: string, next: string): CommandFailure {
    return new CommandFailure({ code: "unsupported", message: `${this.url} ${reason}`, next });
  }

  /** `failure` precedes the host in the error message. */
  async #run(
    step: string,
    failure: string,
    variables: Readonly<Record<string, string>> = {},
  ): Promise<Fields> {
    const script = scriptOf(step, { ...this.#variables, ...variables });
    const { ok, out, errors } = await this.#withShell((shell) => shell.run(script, stepTimeoutMs));
    const fields = fieldsOf(out);
    if (ok) return fields;
    if (fields.has("superseded"))
      throw new Superseded({
        code: "conflict",
        message: `a later run of this command has taken over the upgrade of ${this.url}`,
        next: "let that run finish",
      });
    throw new CommandFailure({
      code: "failed",
      message: `${failure} ${this.url}`,
      places: errors
        .split("\n")
        .filter((line) => line !== "")
        .map((message) => ({ message })),
      next: "fix the cause, and run the command again",
    });
  }

  async #withShell<T>(use: (shell: RootShell) => Promise<T>): Promise<T> {
    const { context, timeoutMs } = this.#options;
    for (let deadline: number | undefined; ; await this.#pause(loginIntervalMs)) {
      try {
        this.#session ??= await logInAsRoot(this.#host, context, this.report);
        const result = await use(this.#session.shell);
        this.#isReachable = true;
        return result;
      } catch (error) {
        if (!(error instanceof AgentUnreachable)) throw error;
        await this.#session?.login.close();
        this.#session = undefined;
        if (!this.#isReachable || context.console.interrupted.aborted) throw error;
        if (deadline === undefined) await this.report("waiting for ssh");
        deadline ??= performance.now() + timeoutMs;
        if (performance.now() < deadline) continue;
        this.#isReachable = false;
        throw new AgentUnreachable({
          code: "unreachable",
          message: `${this.url} has not come back within ${formatAge(timeoutMs)}: ${error.message}`,
          next: "check the machine's console and network",
        });
      }
    }
  }

  async #pause(ms: number): Promise<void> {
    const { interrupted } = this.#options.context.console;
    await sleep(ms, interrupted);
    refuseInterrupted(interrupted);
  }
}

function buildIn(fields: Fields, version: string): Build {
  return { version, digest: fields.get("digest") ?? "", packageVersion: fields.get("package") };
}

function parseJson<T>(schema: v.GenericSchema<unknown, T>, text: string | undefined): T | undefined {
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), schema), text);
  return parsed.success ? parsed.output : undefined;
}
