/** Failover between ssh hosts. The hosts are tried in order, with one forwarding open at a time. */
import type { Problem } from "../../model/problems/problem.ts";
import { AgentUnreachable } from "../failures.ts";
import type { AgentConnection, Connector } from "../connection/connector.ts";
import type { Host } from "./host.ts";
import { brokenOff, noSsh } from "./ssh-failures.ts";
import type { Forwarding } from "./forwarding.ts";

type Opened = Pick<Forwarding, keyof AgentConnection | "isOpen" | "close">;

export interface SshConnectorOptions<F> {
  readonly openForwarding: (host: Host) => Promise<F>;
  /** Disables failover once a machine has responded. Used for machine-specific commands. */
  readonly staysWithFirst?: boolean;
  /** Called when a machine responds. `passed` has the errors of the machines that were skipped. */
  readonly onOpen?: (url: string, passed: readonly Problem[]) => void;
  /** Called when a machine does not respond, or stops responding. */
  readonly onFailure?: (url: string) => void;
}

export class SshConnector<F extends Opened> implements Connector {
  readonly count: number;
  /** The hosts in the order in which they are tried. A failed host moves to the end. */
  #hosts: readonly Host[];
  readonly #options: SshConnectorOptions<F>;
  #forwarding: F | undefined;
  #opening: Promise<F> | undefined;
  #closing: Promise<unknown> = Promise.resolve();
  #lost: Problem | undefined;
  #isClosed = false;

  constructor(hosts: readonly Host[], options: SshConnectorOptions<F>) {
    this.count = hosts.length;
    this.#hosts = hosts;
    this.#options = options;
  }

  /** Whether a request can be sent without a new login. */
  get isOpen(): boolean {
    return this.#forwarding?.isOpen() === true;
  }

  async open(): Promise<F> {
    if (this.#forwarding?.isOpen() === false) this.markFailed(this.#forwarding);
    if (this.#forwarding !== undefined) return this.#forwarding;
    this.#opening ??= this.#openNext().finally(() => (this.#opening = undefined));
    return this.#opening;
  }

  markFailed(connection: AgentConnection): void {
    const forwarding = this.#forwarding;
    if (forwarding === undefined || connection !== forwarding) return;
    this.#lost = brokenOff(forwarding.host);
    this.#failed(forwarding.host);
    this.#drop();
  }

  unreachable({ host = "" }: AgentConnection, cause: unknown): AgentUnreachable {
    return new AgentUnreachable(brokenOff(host), { cause });
  }

  /**
   * Resolves when all ssh processes have exited and all socket files are removed. Waits for a pending login,
   * so abort the login's signal first.
   */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#opening?.catch(() => {});
    this.#drop();
    await this.#closing;
  }

  async #openNext(): Promise<F> {
    const problems: Problem[] = [];
    const hosts = this.#hosts;
    for (const host of hosts) {
      if (this.#isClosed) throw new AgentUnreachable(brokenOff(host.url));
      try {
        this.#forwarding = await this.#options.openForwarding(host);
        if (this.#options.staysWithFirst === true) this.#hosts = [host];
        this.#options.onOpen?.(host.url, [...(this.#lost === undefined ? [] : [this.#lost]), ...problems]);
        return this.#forwarding;
      } catch (error) {
        if (!(error instanceof AgentUnreachable) || error.problem === noSsh || hosts.length === 1)
          throw error;
        problems.push(error.problem);
        this.#failed(host.url);
      }
    }
    throw new AgentUnreachable({
      code: "unreachable",
      message: `no agent responds on any of ${this.count} machines`,
      places: problems.map(({ message }) => ({ message })),
      next: problems[0]?.next ?? "",
    });
  }

  #failed(url: string): void {
    this.#hosts = this.#hosts.toSorted((a, b) => Number(a.url === url) - Number(b.url === url));
    this.#options.onFailure?.(url);
  }

  #drop(): void {
    this.#closing = Promise.all([this.#closing, this.#forwarding?.close()]);
    this.#forwarding = undefined;
  }
}
