/** Two users of a wiki: one edits and one uploads without end. Both remember what the wiki has acknowledged. */
import { basename } from "node:path";
import { defined } from "../../../src/model/assert.ts";
import { notYet, waitFor } from "../../wait-for.ts";
import { RequestFailed, type WikiClient } from "./client.ts";
import { pngOf } from "./png.ts";

/** With a shorter pause, the worker falls behind on two cores. */
const pauseMs = 700;
const retryPauseMs = 200;
const pageCount = 20;

interface Write<T> {
  readonly number: number;
  readonly beganMs: number;
  readonly endedMs: number;
  readonly result: T;
}

function textOf(number: number): string {
  return `This is edit ${number}.`;
}

export class Authors {
  /** The results are revision IDs. */
  readonly edits: Write<number>[] = [];
  /** The results are URLs. */
  readonly uploads: Write<string>[] = [];
  readonly failures: string[] = [];
  readonly #client: WikiClient;
  readonly #loops: Promise<unknown>;
  #isStopped = false;

  constructor(client: WikiClient) {
    this.#client = client;
    this.#loops = Promise.all([
      this.#repeat("edit", this.edits, (number) => client.edit(`Page ${number % pageCount}`, textOf(number))),
      this.#repeat("upload", this.uploads, (number) => client.upload(`Noise${number}.png`, pngOf(number))),
    ]);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#loops;
  }

  /** Waits for an edit and an upload that begin after this call. No earlier request is open afterwards. */
  async untilWritten(): Promise<void> {
    const sinceMs = Date.now();
    await waitFor(
      "the wiki accepts an edit and an upload",
      () =>
        [this.edits, this.uploads].every((writes) => (writes.at(-1)?.beganMs ?? 0) > sinceMs) ||
        notYet(this.failures.slice(-2).join(", ")),
    );
  }

  /** Waits until a web replica serves the thumbnail of an upload after `sinceMs`. Only the worker writes thumbnails. */
  async untilThumbnail(sinceMs: number): Promise<void> {
    await waitFor("the worker writes a thumbnail", async () => {
      // A fault can interrupt a job, so any of these uploads will do.
      const recent = this.uploads.filter(({ beganMs }) => beganMs > sinceMs);
      for (const { result: url } of new Set([...recent.slice(0, 1), ...recent.slice(-4, -3)])) {
        const image = await this.#client.download(
          `${url.replace("/images/", "/images/thumb/")}/320px-${basename(url)}`,
        );
        if (image.includes("IEND")) return true;
      }
      return false;
    });
  }

  /** Returns the longest time after `sinceMs` without an acknowledged edit, or without an acknowledged upload. */
  outageMs(sinceMs: number): number {
    const gaps = [this.edits, this.uploads].flatMap((writes) => {
      const times = [sinceMs, ...writes.map(({ endedMs }) => endedMs).filter((ms) => ms > sinceMs)];
      return times.slice(1).map((ms, at) => ms - defined(times[at], "an earlier time"));
    });
    return Math.max(...gaps);
  }

  /** Returns the edits after `sinceMs` whose text the wiki no longer has. */
  async lostEdits(sinceMs: number): Promise<readonly Write<number>[]> {
    const edits = this.edits.filter(({ endedMs }) => endedMs > sinceMs);
    const texts = await this.#client.textsOf(edits.map(({ result }) => result));
    return edits.filter(({ number }) => !texts.has(textOf(number)));
  }

  /** Returns the uploads after `sinceMs` that are missing or have other bytes. */
  async lostUploads(sinceMs: number): Promise<readonly Write<string>[]> {
    const lost: Write<string>[] = [];
    for (const upload of this.uploads.filter(({ endedMs }) => endedMs > sinceMs))
      if (!pngOf(upload.number).equals(await this.#client.download(upload.result))) lost.push(upload);
    return lost;
  }

  async #repeat<T>(what: string, writes: Write<T>[], write: (number: number) => Promise<T>): Promise<void> {
    for (let number = 1; !this.#isStopped; number++) {
      await Bun.sleep(writes.at(-1)?.number === number - 1 ? pauseMs : retryPauseMs);
      const beganMs = Date.now();
      try {
        const result = await write(number);
        writes.push({ number, beganMs, endedMs: Date.now(), result });
      } catch (error) {
        if (!(error instanceof RequestFailed)) throw error;
        this.failures.push(
          `${new Date(beganMs).toISOString()} ${what}, after ${Date.now() - beganMs} ms: ${error.message}`,
        );
      }
    }
  }
}
