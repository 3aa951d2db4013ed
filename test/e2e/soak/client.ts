/** A client outside the fleet, which reaches one service over HTTPS at the floating IP address. */
import { notYet, waitFor } from "../../wait-for.ts";
import { run, type Ran } from "../binary.ts";
import { onSwitch } from "../floating-lab.ts";
import type { IngressLab } from "../ingress-lab.ts";
import type { Gap } from "./gaps.ts";
import { floatingAddress, hostOf, type Service } from "./workloads.ts";

export class Client {
  /** Each request has a unique query string, which `book` and `forum` store before they respond. */
  readonly acknowledged: { readonly query: string; readonly sentMs: number; readonly atMs: number }[] = [];
  readonly failures: string[] = [];
  readonly service: Service;
  readonly #lab: IngressLab;
  readonly #page: RegExp;
  readonly #pending = new Set<Promise<unknown>>();
  #sent = 0;
  #startedMs = 0;
  #timer: Timer | undefined;

  /** Only a response that matches `page` counts as an acknowledgement. */
  constructor(lab: IngressLab, service: Service, page: RegExp) {
    this.#lab = lab;
    this.service = service;
    this.#page = page;
  }

  /** Sends requests at a fixed rate, so that the share of successes measures availability. */
  start(intervalMs: number, address?: string): void {
    this.#startedMs = Date.now();
    this.#timer = setInterval(() => {
      const request = this.#record(address).finally(() => this.#pending.delete(request));
      this.#pending.add(request);
    }, intervalMs);
  }

  async stop(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#pending);
  }

  /** Sends one request, which is not recorded. */
  request(query = "", address = floatingAddress): Promise<Ran> {
    const curl = ["curl", "-sS", "--fail-with-body", "--noproxy", "*", "--max-time", "5"];
    const route = ["--cacert", this.#lab.rootFile, "--connect-to", `::${address}:`];
    return run(onSwitch(this.#lab.fleet, ...curl, ...route, `https://${hostOf(this.service)}/?${query}`));
  }

  /** Waits for a valid page, or for exactly `wanted`, and returns the page. */
  untilPage(wanted?: string, address?: string): Promise<string> {
    return waitFor(`${this.service} shows ${wanted ?? this.#page}`, async () => {
      const { out, errors } = await this.request("", address);
      const page = out.trim();
      return this.#page.test(page) && page === (wanted ?? page) ? page : notYet(out + errors);
    });
  }

  /** Waits until a request is acknowledged that was sent after this call. */
  async untilAcknowledged(): Promise<void> {
    const nowMs = Date.now();
    await waitFor(
      `${this.service} acknowledges a request`,
      () => this.acknowledged.some(({ sentMs }) => sentMs > nowMs) || notYet(this.failures.at(-1) ?? ""),
    );
  }

  summary(): string {
    const gapMs = Math.max(0, ...this.gaps(0).map(({ fromMs, toMs }) => toMs - fromMs));
    return `${this.service}: ${this.acknowledged.length} of ${this.#sent} requests succeeded, longest gap ${Math.round(gapMs / 1_000)} s`;
  }

  /** Returns the periods of more than `minMs` between two acknowledgements since the last `start`. */
  gaps(minMs: number): readonly Gap[] {
    const later = this.acknowledged.map(({ atMs }) => atMs).filter((atMs) => atMs > this.#startedMs);
    return later
      .map((toMs, index) => ({ fromMs: later[index - 1] ?? this.#startedMs, toMs }))
      .filter(({ fromMs, toMs }) => toMs - fromMs > minMs);
  }

  async #record(address?: string): Promise<void> {
    const [query, sentMs] = [`request-${++this.#sent}`, Date.now()];
    const { code, out, errors } = await this.request(query, address);
    if (code === 0 && this.#page.test(out)) this.acknowledged.push({ query, sentMs, atMs: Date.now() });
    else this.failures.push(`${new Date(sentMs).toISOString()} ${(errors + out).replace(/\s+/g, " ")}`);
  }
}
