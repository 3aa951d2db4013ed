/** The driver of the decisions. The process may be killed between any two calls of its ports. */
import type { ProgramProblem } from "../../client/problem-reporter.ts";
import { unreachable } from "../../model/assert.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { errorMessage } from "../../model/error-message.ts";
import { versionKey } from "./capacity.ts";
import { decide, nodeOf, orphansOf, type Action, type Observation, type Timers } from "./decide.ts";
import type { Machine, Settings, State } from "./state.ts";

export interface Ports {
  now(): number;
  log(line: string): void;
  newName(): string;
  load(): Promise<State>;
  /** Fails unless the caller holds the lock, and the state is unchanged since its last load or save. */
  save(state: State): Promise<void>;
  observe(): Promise<Pick<Observation, "nodes" | "deployments">>;
  mayHaveData(node: string): Promise<boolean>;
  invite(name: string): Promise<{ readonly id: string; readonly userData: string }>;
  revoke(invite: string): Promise<unknown>;
  setAvailability(node: string, availability: "open" | "draining"): Promise<unknown>;
  leave(node: string): Promise<unknown>;
  /** Returns the hook's standard output. Rejects with a redacted message if the hook fails. */
  hook(args: readonly string[], input?: string): Promise<string>;
}

const keyOf = (action: Action): string =>
  "machine" in action ? `${action.kind} ${action.machine.name}` : action.kind;

export class Reconciler {
  problems: readonly ProgramProblem[] = [];
  readonly #ports: Ports;
  readonly #settings: Settings;
  readonly #retryMs: number;
  #state: State = { machines: [], refused: [] };
  #timers: Timers = new Map();
  #listing: { readonly key: string; readonly atMs: number; readonly names?: readonly string[] } | undefined;
  /** Failed actions wait for their retry, so that they do not hold up other machines. */
  readonly #errors = new Map<string, { readonly message: string; readonly atMs: number }>();

  constructor(ports: Ports, settings: Settings) {
    this.#ports = ports;
    this.#settings = settings;
    this.#retryMs = Math.min(60_000, 2 * settings.upAfterMs);
  }

  /** Performs at most one action. Returns false if there was nothing to do. */
  async step(): Promise<boolean> {
    this.#setState(await this.#ports.load());
    const fleet = await this.#ports.observe();
    // A hook takes long enough for the fleet to change.
    const { nodes, deployments } = (await this.#refreshList(fleet)) ? await this.#ports.observe() : fleet;
    const unmet = deployments
      .filter(isKnown)
      .filter(({ running, desired }) => running < desired)
      .map(versionKey);
    const refused = this.#state.refused.filter((key) => unmet.includes(key));
    if (refused.length < this.#state.refused.length) await this.#save({ refused });
    const nowMs = this.#ports.now();
    const seen = { nodes, deployments, nowMs, listed: this.#listing?.names };
    const { actions, timers, problems } = decide(this.#settings, this.#state, seen, this.#timers);
    this.#timers = timers;
    for (const key of this.#errors.keys())
      if (key !== "list" && !actions.some((one) => keyOf(one) === key)) this.#errors.delete(key);
    const action = actions.find(
      (one) => nowMs >= (this.#errors.get(keyOf(one))?.atMs ?? -Infinity) + this.#retryMs,
    );
    if (action !== undefined) await this.#attempt(keyOf(action), () => this.#perform(action));
    this.problems = [...[...this.#errors].map(([id, { message }]) => ({ id, message })), ...problems];
    return action !== undefined;
  }

  /** Calls `list` after a change, and periodically while a machine is down or unknown. Returns whether it did. */
  async #refreshList({ nodes }: Pick<Observation, "nodes">): Promise<boolean> {
    const { machines } = this.#state;
    const up = machines.filter(
      (one) => one.phase !== "deleted" && ["alive", "suspect"].includes(nodeOf(one, nodes)?.status ?? ""),
    );
    const key = machines.map((one) => `${one.name} ${up.includes(one)} ${one.phase === "deleted"}`).join();
    const last = this.#listing;
    const hasOrphans = orphansOf(this.#settings, this.#state, last?.names).length > 0;
    const isStable = up.length === machines.length && !hasOrphans && last?.names !== undefined;
    // A deleted machine rarely reappears, and each call creates a deployment.
    const isGone = ({ name, phase }: Machine): boolean =>
      ["deleted", "missing"].includes(phase) && last?.names?.includes(name) === false;
    const isQuiet =
      (hasOrphans || machines.some(isGone)) && machines.every((one) => up.includes(one) || isGone(one));
    const periodMs = (isQuiet ? 10 : 1) * this.#retryMs;
    if (last?.key === key && (isStable || this.#ports.now() < last.atMs + periodMs)) return false;
    const names = await this.#attempt("list", async () => {
      const words: readonly string[] =
        (await this.#ports.hook(["list"])).toLowerCase().match(/[\w-]+/g) ?? [];
      const omitted = up.find(({ name }) => !words.includes(name));
      if (omitted !== undefined) throw new Error(`the hook's list omits ${omitted.name}, which is running`);
      return words;
    });
    this.#listing = { key, atMs: this.#ports.now(), ...(names === undefined ? {} : { names }) };
    return true;
  }

  async #attempt<T>(key: string, work: () => Promise<T>): Promise<T | undefined> {
    try {
      const result = await work();
      this.#errors.delete(key);
      return result;
    } catch (error) {
      const message = `${key} failed: ${errorMessage(error)}`;
      if (message !== this.#errors.get(key)?.message) this.#ports.log(message);
      this.#errors.set(key, { message, atMs: this.#ports.now() });
      return undefined;
    }
  }

  async #perform(action: Action): Promise<unknown> {
    if (action.kind === "create") return this.#create();
    const ports = this.#ports;
    const { machine } = action;
    const { name, node = "", invite = "" } = machine;
    switch (action.kind) {
      case "update":
        if (action.failure !== undefined) return this.#giveUp(machine, action.failure);
        // The scheduler needs time to use a machine that has just joined.
        if (action.to.node !== undefined) this.#timers = new Map();
        return this.#update(machine, action.to, action.to.node === undefined ? {} : { failure: undefined });
      case "revoke":
        await ports.revoke(invite);
        return this.#update(machine, { invite: undefined });
      case "remove":
        this.#timers = new Map([...this.#timers, [name, ports.now()]]);
        if (await ports.mayHaveData(node))
          return ports.log(`${name} is unneeded, but stays because it may have data`);
        return this.#update(machine, { phase: "draining" }, { refused: action.refused });
      case "drain":
        return ports.setAvailability(node, "draining");
      case "cancel-drain":
        // Leave the phase `leaving` first, because a machine that dies in that phase is deleted.
        if (machine.phase === "leaving")
          await this.#update(machine, { phase: "draining", sinceMs: machine.sinceMs });
        await ports.setAvailability(node, "open");
        return this.#update(machine, { phase: "running" });
      case "leave":
        if (await ports.mayHaveData(node)) return this.#perform({ kind: "cancel-drain", machine });
        await this.#update(machine, { phase: "leaving" });
        return ports.leave(node);
      case "delete":
        await ports.hook(["delete", name]);
        return this.#update(machine, { phase: "deleted" });
      case "drop":
        return this.#save({ machines: this.#state.machines.filter((one) => one.name !== name) });
      default:
        return unreachable(action);
    }
  }

  async #create(): Promise<void> {
    const name = this.#ports.newName();
    // After a kill before the next write, the token is lost with this process, so nobody can use the invite.
    const { id, userData } = await this.#ports.invite(name);
    const machine: Machine = { name, phase: "creating", sinceMs: this.#ports.now(), invite: id };
    await this.#save({ machines: [...this.#state.machines, machine] });
    await this.#ports.hook(["create", name], userData).then(
      () => this.#update(machine, { phase: "joining", sinceMs: machine.sinceMs }),
      (error: unknown) => this.#giveUp(machine, `create failed: ${errorMessage(error)}`),
    );
  }

  #giveUp(machine: Machine, message: string): Promise<void> {
    this.#ports.log(message);
    const failure = { count: (this.#state.failure?.count ?? 0) + 1, atMs: this.#ports.now(), message };
    return this.#update(machine, { phase: "deleting" }, { failure });
  }

  async #update(machine: Machine, change: Partial<Machine>, rest: Partial<State> = {}): Promise<void> {
    const isNewPhase = change.phase !== undefined && change.phase !== machine.phase;
    const next = { ...machine, ...(isNewPhase ? { sinceMs: this.#ports.now() } : {}), ...change };
    await this.#save({
      ...rest,
      machines: this.#state.machines.map((one) => (one.name === next.name ? next : one)),
    });
  }

  async #save(change: Partial<State>): Promise<void> {
    await this.#ports.save({ ...this.#state, ...change });
    this.#setState({ ...this.#state, ...change });
  }

  /** Logs new phases. A load can reveal one, because a write that timed out may have succeeded. */
  #setState(state: State): void {
    for (const { name, phase } of state.machines)
      if (this.#state.machines.find((one) => one.name === name)?.phase !== phase)
        this.#ports.log(`${name}: ${phase}`);
    this.#state = state;
  }
}
