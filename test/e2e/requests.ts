/** Continuous requests from the network of a lab's machines. */
import { join } from "node:path";
import type { Fleet } from "./fleet.ts";

/**
 * A shell trap for a container that runs busybox httpd, which does not finish its requests on SIGTERM. The
 * shell exits only when no connection to port 80 (0050) is established (01).
 */
export const drainOnTerm = `trap 'while busybox grep -qs ":0050 [0-9A-F:]* 01 " /proc/net/tcp*; do sleep 0.05; done; exit 0' TERM`;

export interface RequestResults {
  readonly answered: number;
  /** The time, URL and error of each failure. */
  readonly failures: readonly string[];
}

export class Requests {
  readonly #process: Bun.Subprocess<"pipe", "pipe", "inherit">;
  #result: Promise<RequestResults> | undefined;

  /** `host` replaces the `Host` header. `namespace` is the path of the client's network namespace. */
  constructor(
    fleet: Fleet,
    urls: readonly string[],
    host?: string,
    namespace = `/run/netns/muster-${fleet.name}-sw`,
  ) {
    const enter = ["nsenter", `--net=${namespace}`, "--"];
    const words = [process.execPath, join(import.meta.dir, "steady-requests.ts"), ...urls];
    if (host !== undefined) words.push(`--host=${host}`);
    this.#process = Bun.spawn([...enter, ...words], { stdio: ["pipe", "pipe", "inherit"] });
  }

  /** Stops the requests and returns the result. Repeated calls return the same result. */
  end(): Promise<RequestResults> {
    this.#result ??= this.#end();
    return this.#result;
  }

  async #end(): Promise<RequestResults> {
    await this.#process.stdin.end();
    return JSON.parse(await this.#process.stdout.text());
  }
}
