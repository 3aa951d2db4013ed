/** The replica of the floating-ip add-on. docs/internals/protocols/floating-ip.md explains the design. */
import { writeFileSync } from "node:fs";
import { ProblemReporter, type ProgramProblem } from "../../client/problem-reporter.ts";
import { sleep } from "../../client/sleep.ts";
import { defined } from "../../model/assert.ts";
import { errorMessage } from "../../model/error-message.ts";
import { floatingLifetimeSecondsMax, type FloatingIp } from "../../model/network/floating-ip.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { HostAddress, RunContext } from "../addon.ts";
import { hookOf, keepAssigned } from "./assign.ts";
import { hasServed, readHistory } from "./history.ts";
import { isIsolated, shouldAnnounce, shouldHold } from "./holder.ts";
import { floatingIpOf, readyFile } from "./parameters.ts";

const renewalMs = 1_000;
const lifetimeSeconds = 3;
/** The time in which another replica takes over from one that has stopped. */
const handoverSeconds = 5;
const stopQueryMs = 3_000;
/** The wait for responses to a probe. Every failover takes this much longer. */
const probeMs = 50;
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
  #isIsolated = false;
  #hasYieldedInIsolation = false;
  /** Undefined until the probe has passed. */
  #startedAt: number | undefined;
  #heldAt = performance.now();
  #agentAt = performance.now();
  #announcement = { mac: "", at: -Infinity };

  constructor(running: RunContext, ip: FloatingIp, host: HostAddress) {
    this.#running = running;
    this.#ip = ip;
    this.#host = host;
    this.#reporter = new ProblemReporter(running.client, running);
  }

  async run(): Promise<void> {
    const { signal } = this.#running;
    const hook = hookOf(this.#running);
    let assigning: Promise<void> | undefined;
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
    const isWanted = this.#decide();
    if (isWanted) this.#host.renew(lifetimeSeconds);
    else this.#host.remove();
    if (isWanted !== this.#isHeld) this.#logChange(isWanted);
    this.#isHeld = isWanted;
    this.#hasYieldedInIsolation = this.#isIsolated && (this.#hasYieldedInIsolation || !isWanted);
    if (isWanted) {
      this.#announce();
      this.#heldAt = performance.now();
    }
    const { mac, at } = this.#announcement;
    return at - this.#heldAt > yieldedMsMax ? this.#conflict(mac) : undefined;
  }

  #announce(): void {
    const sinceStartMs = performance.now() - defined(this.#startedAt, "the time of the first decision");
    if (
      shouldAnnounce({ sinceStartMs, isIsolated: this.#isIsolated, hasYielded: this.#hasYieldedInIsolation })
    )
      this.#host.announce();
  }

  #decide(): boolean {
    const now = performance.now();
    const claim = this.#host.receive().findLast(({ isAnnouncement }) => isAnnouncement);
    if (claim !== undefined) this.#announcement = { mac: claim.mac, at: now };
    this.#startedAt ??= now;
    return shouldHold({
      isRouted: this.#ip.routed === true,
      isHeld: this.#isHeld,
      sinceStartMs: now - this.#startedAt,
      sinceAnnouncementMs: now - this.#announcement.at,
      sinceAgentMs: now - this.#agentAt,
    });
  }

  /** Returns the MAC address of an unrelated host that already has the address. */
  async #probe(): Promise<string | undefined> {
    if (this.#ip.routed === true) return undefined;
    this.#host.probe();
    await sleep(probeMs);
    const claims = this.#host.receive();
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
      const isDeleted = error instanceof ProblemError && error.problem.code === "not-found";
      return isDeleted ? 0 : floatingLifetimeSecondsMax;
    }
  }

  async #watchAgent(): Promise<void> {
    const { client, signal } = this.#running;
    while (!signal.aborted) {
      await sleep(renewalMs, signal);
      const status = await client.status().catch(() => undefined);
      if (status === undefined) continue;
      this.#agentAt = performance.now();
      this.#isIsolated = isIsolated(status.members);
    }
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
    const reason = routed ? "the agent does not respond" : `${this.#announcement.mac} announces it`;
    this.#running.log(isHeld ? `added ${address}` : `removed ${address}, because ${reason}`);
  }

  #conflict(mac: string): ProgramProblem {
    return {
      id: "address",
      message: `${this.#ip.address} is in use by another host, with the MAC address ${mac}`,
      next: "remove the address from that host, or choose another address",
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
