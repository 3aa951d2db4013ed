/** The replica of the floating-ip add-on. docs/internals/protocols/floating-ip.md explains the design. */
import { writeFileSync } from "node:fs";
import { ProblemReporter, type ProgramProblem } from "../../client/problem-reporter.ts";
import { sleep } from "../../client/sleep.ts";
import { defined } from "../../model/assert.ts";
import { errorMessage } from "../../model/error-message.ts";
import { floatingLifetimeSecondsMax, type FloatingIp } from "../../model/network/floating-ip.ts";
import { hasCode } from "../../model/problems/problem.ts";
import type { HostAddress, RunContext } from "../addon.ts";
import { hookOf, isServedElsewhere, keepAssigned } from "./assign.ts";
import { hasServed, readHistory } from "./history.ts";
import { majorityPriority, priorityOf, shouldAnnounce, shouldHold, type HolderState } from "./holder.ts";
import { floatingIpOf, readyFile } from "./parameters.ts";

const renewalMs = 1_000;
const lifetimeSeconds = 3;
/** The time in which another replica takes over from one that has stopped. */
const handoverSeconds = 5;
const rivalsMax = 16;
const stopQueryMs = 3_000;
/** The wait for responses to a probe. Every failover takes this much longer. */
const probeMs = 50;
/** Without a majority, one lost probe must not displace a holder. */
const minorityProbes = 4;
/** The agent has the replica replaced if these reports end. */
const heartbeatMs = 2_000;
/** A replica that has yielded for this long reports a problem, because a predecessor would have been stopped. */
const yieldedMsMax = 30_000;
/** The replica moves once its machine has been outside the subnet for this long. */
const ineligibleMsMax = 5_000;

export async function runFloatingIp(running: RunContext): Promise<void> {
  const ip = floatingIpOf(running.values);
  const host = await defined(running.openAddress, "access to the host's addresses")(ip);
  try {
    await new Replica(running, ip, host).run();
  } finally {
    host.close();
  }
}

class Replica {
  readonly #running: RunContext;
  readonly #ip: FloatingIp;
  readonly #host: HostAddress;
  readonly #reporter: ProblemReporter;
  readonly #problems = new Map<string, ProgramProblem | undefined>();
  #isHeld = false;
  /** Until the agent responds, the replica assumes no majority. */
  #members = { alive: 1, suspect: 1, dead: 0 };
  #takenAt = -Infinity;
  /** Undefined until the probe has passed. */
  #startedAt: number | undefined;
  #heldAt = performance.now();
  #agentAt = performance.now();
  /** The last claim of each other host, oldest first. */
  #rivals: readonly { readonly mac: string; readonly priority: number | undefined; readonly at: number }[] =
    [];

  constructor(running: RunContext, ip: FloatingIp, host: HostAddress) {
    this.#running = running;
    this.#ip = ip;
    this.#host = host;
    this.#reporter = new ProblemReporter(running.client, {
      ...running,
      renewMs: heartbeatMs,
      isHeartbeat: true,
    });
  }

  async run(): Promise<void> {
    const { signal } = this.#running;
    const hook = hookOf(this.#running);
    let assigning: Promise<void> | undefined;
    await Promise.race([this.#readStatus(), sleep(renewalMs, signal)]);
    void this.#watchAgent();
    void this.#watchSubnet();
    while (!signal.aborted) {
      this.#report("address", await this.#step().catch((error: unknown) => this.#failure(error)));
      if (hook !== undefined && this.#isHeld)
        assigning ??= keepAssigned(this.#running, hook, (problem) => this.#report("hook", problem));
      await sleep(renewalMs, signal);
    }
    await this.#stop();
    await assigning;
  }

  /** Renews and announces the address, or removes it. Returns the problem that keeps it out of service, if any. */
  async #step(): Promise<ProgramProblem | undefined> {
    const owner = this.#startedAt === undefined ? await this.#probe() : undefined;
    if (owner !== undefined) return this.#conflict(owner);
    const { address, routed = false } = this.#ip;
    const isServed = routed && !this.#isHeld && !this.#hasMajority() && (await isServedElsewhere(address));
    const isWanted = this.#decide() && !isServed;
    if (isWanted) this.#host.renew(lifetimeSeconds);
    else this.#host.remove();
    if (isWanted !== this.#isHeld) this.#logChange(isWanted);
    if (isWanted && !this.#isHeld) this.#takenAt = performance.now();
    this.#isHeld = isWanted;
    if (isWanted) {
      this.#host.announce(priorityOf(this.#state()), shouldAnnounce(this.#state()));
      this.#heldAt = performance.now();
      return undefined;
    }
    // A waiting replica is ready, because its rival may be a predecessor that stops only then.
    writeFileSync(readyFile, "");
    if (performance.now() - this.#heldAt < yieldedMsMax) return undefined;
    if (!this.#hasMajority()) return this.#outvoted();
    const rival = this.#rivals.at(-1);
    return rival && this.#conflict(rival.mac);
  }

  #decide(): boolean {
    this.#remember(this.#host.receive().filter(({ isAnnouncement }) => isAnnouncement));
    this.#startedAt ??= performance.now();
    return shouldHold(this.#state());
  }

  #remember(claims: ReturnType<HostAddress["receive"]>): void {
    const at = performance.now();
    for (const { mac, priority } of claims)
      this.#rivals = [
        ...this.#rivals.filter((one) => one.mac !== mac).slice(-rivalsMax),
        { mac, priority, at },
      ];
  }

  #state(): HolderState {
    const now = performance.now();
    return {
      isRouted: this.#ip.routed === true,
      isHeld: this.#isHeld,
      sinceStartMs: now - (this.#startedAt ?? now),
      sinceTakenMs: now - this.#takenAt,
      rivals: this.#rivals.map(({ priority, at }) => ({ priority, ageMs: now - at })),
      sinceAgentMs: now - this.#agentAt,
      members: this.#members,
    };
  }

  #hasMajority(): boolean {
    return priorityOf(this.#state()) === majorityPriority;
  }

  /** Looks for a holder. Returns the MAC address of an unrelated host that already has the address. */
  async #probe(): Promise<string | undefined> {
    for (let left = this.#hasMajority() ? 1 : minorityProbes; left > 0; left -= 1) {
      this.#host.probe();
      await sleep(probeMs);
    }
    const claims = this.#host.receive();
    this.#remember(claims);
    if (this.#ip.routed === true) return undefined;
    if (claims.length === 0 || claims.some(({ isAnnouncement }) => isAnnouncement)) return undefined;
    // Once the address has been in service, a response comes from the predecessor, or from a switch that
    // responds on behalf of a dead one. Neither may block a failover.
    return hasServed((await readHistory(this.#running, 1_000)) ?? []) ? undefined : claims[0]?.mac;
  }

  /**
   * Removes the address if it is no longer wanted. In an upgrade or a restart, the address stays for a few
   * seconds, so that the next process renews it without a gap.
   */
  async #stop(): Promise<void> {
    if (!this.#isHeld || !this.#decide()) return this.#host.remove();
    this.#host.renew(floatingLifetimeSecondsMax);
    const seconds = await Promise.race([this.#remainingSeconds(), sleep(stopQueryMs)]);
    if (seconds === 0) this.#host.remove();
    else this.#host.renew(seconds ?? floatingLifetimeSecondsMax);
  }

  /** Returns how long the address should outlive this process. */
  async #remainingSeconds(): Promise<number> {
    const client = this.#running.client.uninterrupted();
    try {
      const [view, { node }] = await Promise.all([client.inspect(this.#running.self), client.self()]);
      const { status, desired, spec, replicas } = view;
      if (status !== "active" || desired === 0) return 0;
      if (spec.template.floatingIp?.address !== this.#ip.address) return 0;
      const isStaying = replicas.some(
        ({ nodeName, phase }) => nodeName === node && (phase === "running" || phase === "starting"),
      );
      return isStaying ? floatingLifetimeSecondsMax : handoverSeconds;
    } catch (error) {
      // An upgraded agent stops the container before it opens the API socket.
      const isDeleted = hasCode(error, "not-found");
      return isDeleted ? 0 : floatingLifetimeSecondsMax;
    }
  }

  async #watchAgent(): Promise<void> {
    const { signal } = this.#running;
    while (!signal.aborted) {
      await sleep(renewalMs, signal);
      await this.#readStatus();
    }
  }

  async #readStatus(): Promise<void> {
    const status = await this.#running.client.status().catch(() => undefined);
    if (status === undefined) return;
    this.#agentAt = performance.now();
    this.#members = status.members;
  }

  /**
   * Restarts the deployment when the machine has lost its interface in the subnet. The machine refuses the new
   * replica, so the address moves as soon as another machine can take it.
   */
  async #watchSubnet(): Promise<void> {
    const { client, self, signal, log } = this.#running;
    while (!signal.aborted) {
      await sleep(renewalMs, signal);
      if (performance.now() - this.#heldAt < ineligibleMsMax) continue;
      try {
        // The fleet replaces the replica of an isolated machine anyway.
        if (this.#host.isEligible() || (await client.status()).members.alive < 2) continue;
        await client.restart(self);
        return log("requested a move to another machine");
      } catch (error) {
        log(`cannot request a move: ${errorMessage(error)}`);
        await sleep(ineligibleMsMax, signal);
      }
    }
  }

  /** Reports the result of a step or of a hook run. The replica is ready once both have succeeded. */
  #report(subject: "address" | "hook", problem: ProgramProblem | undefined): void {
    if (this.#problems.has(subject) && this.#problems.get(subject)?.message === problem?.message) return;
    if (problem !== undefined) this.#running.log(problem.message);
    else if (subject === "hook" || this.#ip.routed !== true) writeFileSync(readyFile, "");
    this.#problems.set(subject, problem);
    this.#reporter.report([...this.#problems.values()].filter((one) => one !== undefined));
  }

  #logChange(isHeld: boolean): void {
    const { address, routed } = this.#ip;
    const reason = routed ? "the agent does not respond" : `${this.#rivals.at(-1)?.mac} announces it`;
    this.#running.log(isHeld ? `added ${address}` : `removed ${address}, because ${reason}`);
  }

  #conflict(mac: string): ProgramProblem {
    return {
      id: "address",
      message: `${this.#ip.address} is in use by another host, with the MAC address ${mac}`,
      next: "remove the address from that host, or choose another address",
    };
  }

  #outvoted(): ProgramProblem {
    return {
      id: "address",
      message: `${this.#ip.address} stays on another machine, because this one reaches no majority of the fleet`,
      next: "repair the network between the machines",
    };
  }

  #failure(error: unknown): ProgramProblem {
    return {
      id: "address",
      message: `cannot hold ${this.#ip.address}: ${errorMessage(error)}`,
      next: "repair the machine's network",
    };
  }
}
