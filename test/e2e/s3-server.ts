/**
 * An off-site backup repository for labs: rclone's S3 server on the lab's switch, which outlives the machines,
 * and an image with Debian's restic. The objects are on a tmpfs that only the server has mounted.
 */
import { mkdir, statfs } from "node:fs/promises";
import { join } from "node:path";
import { inNamespace, switchAddress4 } from "../../src/lab/switch.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { mustRun, run } from "./binary.ts";
import type { Image } from "./example-images.ts";
import type { Fleet } from "./fleet.ts";

const rclone = join(import.meta.dir, "../../.tools/bin/rclone");
const port = 9000;
const address = `${switchAddress4}:${port}`;
const capacity = "8g";
const password = "only for this lab";
const keys = { AWS_ACCESS_KEY_ID: "lab-key", AWS_SECRET_ACCESS_KEY: "lab-secret-key" };

export const s3Programs: readonly string[] = [rclone, "restic", "curl"];

/** Like the public restic/restic, this image has BusyBox, and restic as its entrypoint. */
export const resticImage: Image = { programs: { restic: "restic" }, settings: ["entrypoint=/bin/restic"] };

export class S3Server implements AsyncDisposable {
  /** The bucket exists, and has no repository yet. */
  readonly repository = `s3:http://${address}/backups`;
  readonly passwordFile: string;
  /** A file with one `NAME=VALUE` line for each of the two keys. */
  readonly keysFile: string;
  readonly #fleet: Fleet;
  readonly #objects: string;
  #server: Bun.Subprocess | undefined;

  private constructor(fleet: Fleet) {
    this.#fleet = fleet;
    this.#objects = join(fleet.directory, "s3");
    this.passwordFile = join(fleet.directory, "restic-password");
    this.keysFile = join(fleet.directory, "s3-keys");
  }

  static async start(fleet: Fleet): Promise<S3Server> {
    const server = new S3Server(fleet);
    try {
      await server.#start();
      return server;
    } catch (error) {
      await server.stop();
      throw error;
    }
  }

  /** Call this before the lab is removed. */
  async stop(): Promise<void> {
    this.#server?.kill("SIGKILL");
    await this.#server?.exited;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /** The parameters of `muster add backup` that select this repository. */
  get parameters(): readonly string[] {
    return [`repository=${this.repository}`, `password=@${this.passwordFile}`, `keys=@${this.keysFile}`];
  }

  /** Runs restic on the repository without Muster, and returns its output. */
  restic(...args: readonly string[]): Promise<string> {
    const flags = ["--no-cache", "--repo", this.repository, "--password-file", this.passwordFile];
    return mustRun(this.#onSwitch("restic", ...flags, ...args), { ...keys, NO_PROXY: "*", no_proxy: "*" });
  }

  /** Leaves only this much room. The default is enough for restic's lock files. */
  async fill(freeBytes = 16_384): Promise<void> {
    const { blocks, bfree, bsize } = await statfs(`/proc/${this.#server?.pid}/root${this.#objects}`);
    // A size of 0 would remove the limit.
    await this.#resize(String(Math.max(1, (blocks - bfree) * bsize + freeBytes)));
  }

  /** Refuses all connections, or drops their packets. */
  async cut(how: "reject" | "drop" = "reject"): Promise<void> {
    const verdict = how === "drop" ? "drop" : "reject with tcp reset";
    await this.#nft(`insert rule inet s3 input tcp dport ${port} ${verdict}`);
  }

  /** Undoes `fill` and `cut`. */
  async heal(): Promise<void> {
    await this.#nft("flush chain inet s3 input");
    await this.#resize(capacity);
  }

  async #start(): Promise<void> {
    await mkdir(this.#objects);
    await Bun.write(this.passwordFile, `${password}\n`);
    await Bun.write(
      this.keysFile,
      Object.entries(keys)
        .map(([name, value]) => `${name}=${value}\n`)
        .join(""),
    );
    await this.#nft("add table inet s3; add chain inet s3 input { type filter hook input priority 0; }");
    const script = `mount -t tmpfs -o size=${capacity} tmpfs "$0" && mkdir "$0/backups" && exec "$@" "$0"`;
    const flags = ["--config=", `--addr=${address}`, `--auth-key=${Object.values(keys).join()}`];
    const log = Bun.file(`${this.#objects}.log`);
    const words = ["unshare", "--mount", "sh", "-c", script, this.#objects, rclone, "serve", "s3", ...flags];
    this.#server = Bun.spawn(this.#onSwitch(...words), { stdio: ["ignore", "ignore", log] });
    await waitFor("the S3 server listens", async () => {
      if (this.#server?.exitCode !== null) throw new Error(`rclone has exited: ${await log.text()}`);
      const { code, errors } = await run(this.#onSwitch("curl", "-sS", "--noproxy", "*", address));
      return code === 0 || notYet(errors);
    });
  }

  #resize(size: string): Promise<string> {
    const enter = ["nsenter", `--target=${this.#server?.pid}`, "--mount"];
    return mustRun([...enter, "mount", "-o", `remount,size=${size}`, this.#objects]);
  }

  #nft(commands: string): Promise<string> {
    return mustRun(this.#onSwitch("nft", commands));
  }

  #onSwitch(...words: readonly string[]): string[] {
    return inNamespace(`muster-${this.#fleet.name}-sw`, words);
  }
}
