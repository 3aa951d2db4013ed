/**
 * The primary's end of a link. QEMU reaches the secondary through socat, which accepts one connection only: a
 * restarted secondary may lack unflushed writes, and would still confirm the next flush. After a disconnect,
 * requests wait while QEMU retries the socket. `end` puts a sink there, which discards them.
 *
 * The marker `linked` exists from the first step of `connect` to the last step of `end`. The marker
 * `connected` exists only in between, so a half-done call leaves a broken link.
 */
import { symlinkSync } from "node:fs";
import * as v from "valibot";
import { KeyedLock } from "../../../../linux/keyed-lock.ts";
import type { Qmp } from "../../../../linux/qmp.ts";
import { errorMessage } from "../../../../model/error-message.ts";
import type { LinkTarget, MountStatus } from "../../../../ports/replicated-disks.ts";
import { blockBytes } from "../image/comparison.ts";
import { checkListener, serverCommand, writeKey } from "../nbd-server.ts";
import type { RunDirectory } from "../run-directory.ts";
import { bitmapOf, blockNodes, type StorageDaemon } from "./storage-daemon.ts";

/** Each is a block node, a socket and a socat. A backup job cannot write to a child of the quorum. */
const connections = ["link", "resync"] as const;
const linkProcesses = [...connections, "sink"] as const;

const connectTimeoutMs = 10_000;
/** Waiting requests fail after this time. */
const reconnectDelaySeconds = 1_000_000;
const jobPollMs = 50;
const jobsSchema = v.array(
  v.object({ status: v.string(), "current-progress": v.number(), error: v.optional(v.string()) }),
);

export class Link {
  readonly #run: RunDirectory;
  readonly #daemon: StorageDaemon;
  /** `processes` is never held while waiting for the secondary, so `end` can always take it. */
  readonly #locks = new KeyedLock();
  #interruption = new AbortController();

  constructor(run: RunDirectory, daemon: StorageDaemon) {
    this.#run = run;
    this.#daemon = daemon;
  }

  get state(): MountStatus["link"] {
    const run = this.#run;
    if (!run.has("linked")) return "none";
    return run.has("connected") && connections.every((name) => run.isRunning(name)) ? "connected" : "broken";
  }

  async connect(target: LinkTarget): Promise<void> {
    checkListener(target);
    const { address, port } = target;
    if (!Number.isInteger(port) || port < 1 || port > 65_535) throw new Error(`${port} is not a port`);
    const run = this.#run;
    if (run.has("linked")) throw new Error("the mount already has a link");
    const { signal } = this.#interruption;
    const peer = `${address.includes(":") ? `[${address}]` : address}:${port}`;
    writeKey(run, target.key);
    run.write("linked");
    try {
      await this.#locks.run("processes", async () => {
        for (const name of connections) await this.#startRelay(name, peer);
      });
      await this.#daemon.monitor(async (qmp) => {
        signal.throwIfAborted();
        await this.#addNodes(qmp);
        await pointRemoteTo(qmp, "link");
      });
      signal.throwIfAborted();
      run.write("connected");
    } catch (error) {
      signal.throwIfAborted();
      const detail = / E (.*)/.exec(run.read("link.log") ?? "")?.[1] ?? errorMessage(error);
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
      const result = await this.#daemon.monitor((qmp) => {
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
      await whileConnected((qmp) => startJob(qmp, checkpoint));
      for (;;) {
        await Bun.sleep(jobPollMs);
        const job = await whileConnected(queryJob);
        if (job === undefined || job.error !== undefined)
          throw new Error(job?.error ?? "the job has vanished");
        if (job.status === "concluded") return job["current-progress"];
      }
    });
  }

  /** Marks the link as broken, and makes pending calls reject. */
  interrupt(): void {
    this.#run.delete("connected");
    this.#interruption.abort(new Error("the link was ended"));
    this.#interruption = new AbortController();
  }

  /** Every step can be repeated. */
  end(): Promise<void> {
    const run = this.#run;
    this.interrupt();
    return this.#locks.run("processes", async () => {
      if (!run.has("linked")) return;
      try {
        if (run.isRunning("daemon")) {
          await this.#divertToSink();
          await this.#daemon.monitor(removeNodes);
        }
      } catch (error) {
        if (run.isRunning("daemon") && !run.has("aborted")) throw error;
      }
      await run.kill(...linkProcesses);
      run.delete(...linkProcesses, "linked", "keys.psk");
    });
  }

  /** Kills the link's processes, including those that a pending call starts. The daemon must be dead. */
  kill(): Promise<void> {
    return this.#locks.run("processes", () => this.#run.kill(...linkProcesses));
  }

  #startRelay(name: string, peer: string): Promise<void> {
    const run = this.#run;
    const addresses = [`UNIX-LISTEN:${name},unlink-close=0`, `TCP:${peer},nodelay,keepalive,keepidle=30`];
    // The socket file appears before socat listens, so readiness is taken from its log.
    return run.start(name, ["socat", "-d", "-d", "-t", "0", "-b", "262144", ...addresses], {
      isReady: () => run.read(`${name}.log`)?.includes("listening on") === true,
    });
  }

  async #addNodes(qmp: Qmp): Promise<void> {
    await qmp.execute("object-add", { "qom-type": "tls-creds-psk", id: "tls", endpoint: "client", dir: "." });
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
          "tls-creds": "tls",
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
    if (isLate) throw new Error("the secondary did not respond; check that no firewall blocks the port");
  }

  async #divertToSink(): Promise<void> {
    const run = this.#run;
    await run.kill("sink");
    const disk = `null-co,node-name=disk,size=${this.#daemon.spanBytes}`;
    await run.start("sink", serverCommand("sink", disk, "addr.type=unix,addr.path=sink"));
    run.delete(...connections);
    for (const name of connections) symlinkSync("sink", run.at(name));
    await run.kill(...connections);
  }
}

async function pointRemoteTo(qmp: Qmp, file: "link" | "none"): Promise<void> {
  await qmp.execute("blockdev-reopen", { options: [{ driver: "raw", "node-name": "remote", file }] });
}

async function removeNodes(qmp: Qmp): Promise<void> {
  await removeJob(qmp);
  await pointRemoteTo(qmp, "none");
  const nodes = await blockNodes(qmp);
  for (const name of connections)
    if (nodes.has(name)) await qmp.execute("blockdev-del", { "node-name": name });
  const objects = v.parse(
    v.array(v.object({ name: v.string() })),
    // QEMU 7.2 creates this path only with its first object.
    await qmp.execute("qom-list", { path: "/objects" }).catch(() => []),
  );
  if (objects.some(({ name }) => name === "tls")) await qmp.execute("object-del", { id: "tls" });
}

/** The job sends a block's old content before a write to that block proceeds, so it never undoes a write. */
async function startJob(qmp: Qmp, checkpoint: string): Promise<void> {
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
    ...{ "job-id": "job", device: "top", target: "resync", "auto-dismiss": false },
    ...{ sync: "bitmap", bitmap: "pending", "bitmap-mode": "never" },
    // Behind the default of 64 requests, a write on a slow network would look like a stalled link.
    "x-perf": { "max-workers": 4 },
  });
}

async function queryJob(qmp: Qmp): Promise<v.InferOutput<typeof jobsSchema>[number] | undefined> {
  return v.parse(jobsSchema, await qmp.execute("query-jobs"))[0];
}

async function removeJob(qmp: Qmp): Promise<void> {
  for (let job = await queryJob(qmp); job !== undefined; job = await queryJob(qmp)) {
    if (job.status === "concluded") await qmp.execute("job-dismiss", { id: "job" });
    else {
      // QEMU refuses to cancel a job that has just ended.
      await qmp.execute("job-cancel", { id: "job" }).catch(() => undefined);
      await Bun.sleep(jobPollMs);
    }
  }
  if ((await blockNodes(qmp)).get("top")?.includes("pending") === true)
    await qmp.execute("block-dirty-bitmap-remove", { node: "top", name: "pending" });
}
