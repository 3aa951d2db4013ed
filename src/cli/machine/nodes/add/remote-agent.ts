/** The Muster program of a remote machine, as `node add` runs it: to check the machine and start its agent. */
import * as v from "valibot";
import { CommandFailure } from "../../../../client/failures.ts";
import { failureSchema } from "../../../../client/ssh/remote-muster.ts";
import type { RootShell } from "../../../../client/ssh/root-shell.ts";
import type { Finding } from "../../../../doctor/finding.ts";
import { shellQuote } from "../../../../format/shell-quote.ts";
import { formatProblem } from "../../../terminal/failure.ts";
import { examinationSchema } from "../../examination-schema.ts";
import type { UpFlags } from "../../agent/remote-up-flags.ts";
import { requireJoined } from "../../status.ts";
import { unitMark, unitPathDefault } from "../../systemd/service-unit.ts";
import { lockPath, type MachineState } from "./machine-state.ts";

export interface StartOptions {
  /** Flags for `up` in addition to the user's. */
  readonly flags: readonly string[];
  readonly token?: string;
  /** The hint for an agent that does not start. */
  readonly next: string;
}

/** /run is in memory, so the token does not survive a power cut. */
const invitePath = "/run/muster-invite";
/** Longer than the 25 s for which an agent tries to join. */
const serviceTimeoutSeconds = 45;

const statusSchema = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({
    id: v.string(),
    name: v.string(),
    admittedBy: v.exactOptional(v.unknown()),
    refusal: v.exactOptional(v.string()),
  }),
);
export type AgentStatus = v.InferOutput<typeof statusSchema>;
const settingsSchema = v.pipe(
  v.string(),
  v.parseJson(),
  v.array(v.object({ setting: v.string(), value: v.string(), from: v.string() })),
);

export class RemoteAgent {
  readonly #shell: RootShell;
  readonly #up: UpFlags;
  /** Defines the shell function `muster`. Its flags override the account's contexts and variables. */
  readonly #prologue: string;

  constructor(shell: RootShell, program: string, up: UpFlags) {
    this.#shell = shell;
    this.#up = up;
    const socket = up.values.has("--socket") ? ["--socket", up.socket] : [];
    // The agent must not inherit descriptor 9, which holds the lock.
    this.#prologue = `muster() { ${quoteAll([program, "--data-dir", up.dataDirectory, ...socket])} "$@" 9>&-; }`;
  }

  /** Returns undefined if no agent responds. Rejects if the fleet has rejected the agent's join. */
  async status(): Promise<AgentStatus | undefined> {
    const { out } = await this.#shell.run(`${this.#prologue}\nmuster status --json`);
    const status = v.safeParse(statusSchema, out);
    if (!status.success) return undefined;
    requireJoined(status.output);
    return status.output;
  }

  /** Returns the settings that result from the user's flags and the machine's settings file. */
  async settings(): Promise<ReadonlyMap<string, { readonly value: string; readonly from: string }>> {
    const all = await this.#query(settingsSchema, ["up", "--show-config", ...this.#up.words]);
    return new Map(all.map((one) => [one.setting, one]));
  }

  async doctor(): Promise<readonly Finding[]> {
    const flags = [...this.#up.values].filter(([flag]) => flag === "--config" || flag === "--listen");
    return (await this.#query(examinationSchema, ["doctor", ...flags.flat()])).findings;
  }

  async grantOperator(user: string): Promise<void> {
    await this.#query(v.pipe(v.string(), v.parseJson()), ["access", "add", user, "--role", "operator"]);
  }

  /**
   * Starts the agent, and resolves when it responds. One script does all of the work, so that the machine
   * removes the token file and a failing service even if the connection breaks.
   */
  async start(machine: MachineState, { flags, token, next }: StartOptions): Promise<AgentStatus> {
    const invite = token === undefined ? [] : ["--invite-file", invitePath];
    const args = quoteAll([...flags, ...invite, ...this.#up.words]);
    const keepsService = machine.hasService && machine.member !== undefined && this.#up.words.length === 0;
    const service = keepsService
      ? serviceScript("systemctl enable --now muster.service", "systemctl stop muster.service")
      : installScript(args, machine.member !== undefined);
    const { ok, errors } = await this.#shell.run(`${this.#prologue}
      trap : HUP PIPE
      (umask 077; : >>${lockPath}); exec 9<${lockPath}; flock 9
      if muster status >/dev/null 2>&1; then echo "an agent is already running" >&2; exit 1; fi
      ${token === undefined ? "" : tokenScript(token)}
      start() {
        ${machine.hasSystemd ? service : `muster up --detach ${args}`}
      }
      errors=$(start 2>&1 >/dev/null 9>&-) || { printf '%s\\n' "$errors" >&2; exit 1; }`);
    const status = ok ? await this.status() : undefined;
    if (status !== undefined) return status;
    throw this.#failure("the agent did not start", ok ? "the agent exited after its start" : errors, next);
  }

  async #query<T>(schema: v.GenericSchema<string, T>, words: readonly string[]): Promise<T> {
    const { out, errors } = await this.#shell.run(`${this.#prologue}\nmuster --json ${quoteAll(words)}`);
    const parsed = v.safeParse(schema, out);
    if (parsed.success) return parsed.output;
    const failure = v.safeParse(failureSchema, errors);
    throw this.#failure(
      `muster ${words[0]} failed`,
      failure.success ? formatProblem({ ...failure.output.problem, code: "failed" }) : errors,
      "fix the cause on that machine, and run the command again",
    );
  }

  #failure(what: string, output: string, next: string): CommandFailure {
    const lines = output.split("\n").filter((line) => line !== "" && !line.startsWith("next: "));
    return new CommandFailure({
      code: "failed",
      message: `${what} on ${this.#shell.host.url}`,
      places: lines.map((line) => ({ message: line.replace(/^muster: /, "") })),
      next,
    });
  }
}

function quoteAll(words: readonly string[]): string {
  return words.map(shellQuote).join(" ");
}

/**
 * Returns the commands that write the token file. `echo` is a shell builtin, so no process has the token as
 * an argument. The file is removed when the script ends, or when a write shows that the client has gone.
 */
function tokenScript(token: string): string {
  return `trap 'rm -f ${invitePath}' EXIT; trap 'exit 1' TERM
    rm -f ${invitePath}; (umask 077; echo ${shellQuote(token)} >${invitePath}) || exit 1
    (trap '' HUP PIPE; while [ -e ${invitePath} ] && echo; do sleep 0.2; done; rm -f ${invitePath}) &`;
}

/**
 * Returns the commands that install the service. A member keeps its earlier flags, also after a failure. Any
 * other machine loses them, because they may lead to another fleet.
 */
function installScript(args: string, isMember: boolean): string {
  const unit = unitPathDefault;
  const restore = `systemctl stop muster.service; printf '%s\\n' "$earlier" >${unit}; systemctl daemon-reload`;
  return `earlier=; if grep -qsxF ${shellQuote(unitMark)} ${unit}; then ${isMember ? `earlier=$(cat ${unit})` : `rm ${unit}`}; fi
    ${serviceScript(`muster install -- ${args}`, `if [ -z "$earlier" ]; then muster uninstall; else ${restore}; fi`)}`;
}

/** Returns the commands that start the service. `undo` keeps systemd from restarting a failing agent forever. */
function serviceScript(start: string, undo: string): string {
  return `began=$(date +%s)
    systemctl stop muster.service 2>/dev/null
    ${start} || return 1
    until muster status 2>/dev/null; do
      restarts=$(systemctl show --property=NRestarts --value muster.service)
      if [ "\${restarts:-0}" != 0 ] || [ $(($(date +%s) - began)) -gt ${serviceTimeoutSeconds} ]; then
        journalctl --unit=muster.service --since="@$began" --output=cat --no-pager >&2
        ${undo}
        return 1
      fi
      sleep 0.3
    done`;
}
