/**
 * The primary's end of a link. QEMU reaches the secondary through socat, which accepts one connection only: a
 * restarted secondary may lack unflushed writes, and would still confirm the next flush. After a disconnect,
 * requests wait while QEMU retries the socket. `end` puts a sink there, which discards them.
 *
 * The marker `linked` exists from the first step of `connect` to the last step of `end`. The marker
 * `connected` exists only in between, so a half-done call leaves a broken link. A mount has two places for
 * a link, and all names of the second have the suffix `2`.
 */
import { symlinkSync } from "node:fs";
import * as v from "valibot";
import { KeyedMutex } from "../../../../model/keyed-mutex.ts";
import type { Qmp } from "../../../../linux/qmp.ts";
import { errorMessage } from "../../../../model/error-message.ts";
import { commandName } from "../../../../model/problems/advice-text.ts";
import { blockBytes, type LinkTarget, type MountStatus } from "../../../../ports/replicated-disks.ts";
import { awaitJob, jobId, jobPollMs, queryJob } from "../block-job.ts";
import { checkListener, serverCommand, startRelay, writeKey } from "../daemon-start.ts";
import type { RunDirectory } from "../run-directory.ts";
import { bitmapOf, blockNodes, type StorageDaemon } from "./storage-daemon.ts";

export const suffixes = ["", "2"] as const;

function namesWith(suffix: string) {
  const [link, resync, sink] = [`link${suffix}`, `resync${suffix}`, `sink${suffix}`];
  return {
    link,
    resync,
    sink,
    /** Each is a block node, a socket and a socat. A backup job cannot write to a child of the quorum. */
    connections: [link, resync],
    processes: [link, resync, sink],
    linked: `linked${suffix}`,
    connected: `connected${suffix}`,
    tls: `tls${suffix}`,
    keyDirectory: `./${suffix}`,
  } as const;
}
type Names = ReturnType<typeof namesWith>;

const connectTimeoutMs = 10_000;
/** Waiting requests fail after this time. */
const reconnectDelaySeconds = 1_000_000;

export class Link {
  readonly #run: RunDirectory;
  readonly #daemon: StorageDaemon;
  readonly #names: Names;
  /** `processes` is never held while waiting for the secondary, so `end` can always take it. */
  readonly #locks = new KeyedMutex();
  #interruption = new AbortController();

  constructor(run: RunDirectory, daemon: StorageDaemon, suffix: string) {
    this.#names = namesWith(suffix);
    this.#run = run;
    this.#daemon = daemon;
  }

  get exists(): boolean {
    return this.#run.has(this.#names.linked);
  }

  get state(): MountStatus["link"] {
    const run = this.#run;
    const { linked, connected, connections } = this.#names;
    if (!run.has(linked)) return "none";
    return run.has(connected) && connections.every((name) => run.isRunning(name)) ? "connected" : "broken";
  }

  async connect(target: LinkTarget): Promise<void> {
    checkListener(target);
    const { address, port } = target;
    if (!Number.isInteger(port) || port < 1 || port > 65_535) throw new Error(`${port} is not a port`);
    const run = this.#run;
    const { link, linked, connected, connections, keyDirectory } = this.#names;
    const { signal } = this.#interruption;
    const peer = `${address.includes(":") ? `[${address}]` : address}:${port}`;
    writeKey(run, target.key, keyDirectory);
    run.write(linked);
    try {
      await this.#locks.run("processes", async () => {
        for (const name of connections)
          await startRelay(run, name, `TCP:${peer},nodelay,keepalive,keepidle=30`);
      });
      await this.#daemon.monitorLinks(async (qmp) => {
        signal.throwIfAborted();
        await this.#addNodes(qmp);
        await attachLinks(qmp, this.#daemon.spanBytes);
      });
      signal.throwIfAborted();
      run.write(connected);
    } catch (error) {
      signal.throwIfAborted();
      const detail = / E (.*)/.exec(run.read(`${link}.log`) ?? "")?.[1] ?? errorMessage(error);
      await this.end();
      throw new Error(`no link to ${peer}: ${detail}`, { cause: error });
    }
  }

  resync(checkpoint: string): Promise<number> {
    const { signal } = this.#interruption;
    const whileConnected = async <T>(converse: (qmp: Qmp) => Promise<T>): Promise<T> => {
      const check = (): void => {
        signal.throwIfAborted();
        if (this.state !== "connected") throw new Error("the mount has no connected link");
      };
      const result = await this.#daemon.monitorLinks((qmp) => {
        check();
        return converse(qmp);
      });
      // A job also succeeds if its requests have ended in the sink.
      check();
      return result;
    };
    return this.#locks.run("resync", async () => {
      if (!this.#daemon.checkpoints.includes(checkpoint))
        throw new Error(`the mount has no checkpoint ${checkpoint}`);
      await whileConnected((qmp) => startJob(qmp, checkpoint, this.#names.resync));
      return awaitJob(whileConnected);
    });
  }

  /** Marks the link as broken, and makes pending calls reject. */
  interrupt(): void {
    this.#run.delete(this.#names.connected);
    this.#interruption.abort(new Error("the link was ended"));
    this.#interruption = new AbortController();
  }

  /** Every step can be repeated. */
  end(): Promise<void> {
    const run = this.#run;
    const { linked, processes, keyDirectory } = this.#names;
    this.interrupt();
    return this.#locks.run("processes", async () => {
      if (!run.has(linked)) return;
      try {
        if (run.isRunning("daemon")) {
          await this.#divertToSink();
          await this.#daemon.monitorLinks((qmp) => removeNodes(qmp, this.#names, this.#daemon.spanBytes));
        }
      } catch (error) {
        if (run.isRunning("daemon") && !run.has("aborted")) throw error;
      }
      await run.kill(...processes);
      run.delete(...processes, linked, `${keyDirectory}/keys.psk`);
    });
  }

  /** Kills the link's processes, including those that a pending call starts. The daemon must be dead. */
  kill(): Promise<void> {
    return this.#locks.run("processes", () => this.#run.kill(...this.#names.processes));
  }

  async #addNodes(qmp: Qmp): Promise<void> {
    const { connections, tls, keyDirectory } = this.#names;
    await qmp.execute("object-add", {
      "qom-type": "tls-creds-psk",
      id: tls,
      endpoint: "client",
      dir: keyDirectory,
    });
    let isLate = false;
    const timer = setTimeout(() => {
      isLate = true;
      this.#run.kill(...connections).catch(() => undefined);
    }, connectTimeoutMs);
    try {
      for (const name of connections) {
        const server = { type: "unix", path: name };
        const file = {
          driver: "nbd",
          server,
          export: "copy",
          "tls-creds": tls,
          "reconnect-delay": reconnectDelaySeconds,
        };
        // The secondary's span may be longer, but QEMU needs nodes of equal length.
        await qmp.execute("blockdev-add", {
          driver: "raw",
          "node-name": name,
          size: this.#daemon.spanBytes,
          file,
        });
      }
    } catch (error) {
      if (!isLate) throw error;
    } finally {
      clearTimeout(timer);
    }
    if (isLate)
      throw new Error(
        `the secondary did not respond; run ${commandName("run-doctor")} there to check its firewall`,
      );
  }

  async #divertToSink(): Promise<void> {
    const run = this.#run;
    const { sink, connections, keyDirectory } = this.#names;
    await run.kill(sink);
    const nodes = [`null-co,node-name=served,size=${this.#daemon.spanBytes}`];
    await run.start(
      sink,
      serverCommand(sink, { nodes, address: `addr.type=unix,addr.path=${sink}`, keyDirectory }),
    );
    run.delete(...connections);
    for (const name of connections) symlinkSync(sink, run.at(name));
    await run.kill(...connections);
  }
}

/**
 * Sends the writes to every link that has a block node, except one. QEMU completes the requests in flight, and
 * then changes all nodes in one step. The quorum for two links is added on demand.
 */
export async function attachLinks(qmp: Qmp, spanBytes: number, except?: string): Promise<void> {
  const nodes = await blockNodes(qmp);
  const links = suffixes
    .map((suffix) => namesWith(suffix).link)
    .filter((link) => nodes.has(link) && link !== except);
  const raw = (name: string, file: string): object => ({ driver: "raw", "node-name": name, file });
  const sides = (files: readonly string[]): readonly object[] =>
    suffixes.map((suffix, index) => raw(`side${suffix}`, files[index] ?? "spare"));
  if (links.length < 2) {
    const options = [raw("remote", links[0] ?? "none"), ...(nodes.has("both") ? sides([]) : [])];
    return void (await qmp.execute("blockdev-reopen", { options }));
  }
  for (const node of [
    { driver: "null-co", "node-name": "spare", size: spanBytes },
    { driver: "quorum", "node-name": "both", "vote-threshold": 2, children: sides([]) },
  ])
    if (!nodes.has(node["node-name"])) await qmp.execute("blockdev-add", node);
  await qmp.execute("blockdev-reopen", { options: [raw("remote", "both"), ...sides(links)] });
}

async function removeNodes(qmp: Qmp, { link, connections, tls }: Names, spanBytes: number): Promise<void> {
  await removeJob(qmp);
  await attachLinks(qmp, spanBytes, link);
  const nodes = await blockNodes(qmp);
  for (const name of connections)
    if (nodes.has(name)) await qmp.execute("blockdev-del", { "node-name": name });
  const objects = v.parse(
    v.array(v.object({ name: v.string() })),
    // QEMU 7.2 creates this path only with its first object.
    await qmp.execute("qom-list", { path: "/objects" }).catch(() => []),
  );
  if (objects.some(({ name }) => name === tls)) await qmp.execute("object-del", { id: tls });
}

/** The job sends a block's old content before a write to that block proceeds, so it never undoes a write. */
async function startJob(qmp: Qmp, checkpoint: string, target: string): Promise<void> {
  await removeJob(qmp);
  await qmp.execute("block-dirty-bitmap-add", {
    node: "top",
    name: "pending",
    granularity: blockBytes,
    disabled: true,
  });
  await qmp.execute("block-dirty-bitmap-merge", {
    node: "top",
    target: "pending",
    bitmaps: [bitmapOf(checkpoint)],
  });
  await qmp.execute("blockdev-backup", {
    "job-id": jobId,
    device: "top",
    target,
    "auto-dismiss": false,
    sync: "bitmap",
    bitmap: "pending",
    "bitmap-mode": "never",
    // Behind the default of 64 requests, a write on a slow network would look like a stalled link.
    "x-perf": { "max-workers": 4 },
  });
}

async function removeJob(qmp: Qmp): Promise<void> {
  for (let job = await queryJob(qmp); job !== undefined; job = await queryJob(qmp)) {
    if (job.status === "concluded") await qmp.execute("job-dismiss", { id: jobId });
    else {
      // QEMU refuses to cancel a job that has just ended.
      await qmp.execute("job-cancel", { id: jobId }).catch(() => undefined);
      await Bun.sleep(jobPollMs);
    }
  }
  if ((await blockNodes(qmp)).get("top")?.includes("pending") === true)
    await qmp.execute("block-dirty-bitmap-remove", { node: "top", name: "pending" });
}
