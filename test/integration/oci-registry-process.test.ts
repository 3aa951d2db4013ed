/** Tests of the registry client process. It lives only during pulls, and its death only fails those pulls. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { mkdtemp, readdir, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ImageError } from "../../src/ports/image-store.ts";
import { waitFor } from "../wait-for.ts";
import { openOciStore, type OciStoreHarness, registryCommand } from "./oci-store-harness.ts";
import { type ImageServer, serveImage, startImageServer } from "./served-image.ts";

const isSkipped = process.getuid?.() !== 0 && process.env["CI"] !== "true";
if (isSkipped) console.log("skipped: unpacking needs root");

const image = serveImage([[{ path: "file", data: Buffer.from("content") }]]);
const isLayer = (path: string): boolean => image.layerDigests.some((digest) => path.endsWith(digest));

/**
 * Returns the registry client processes of `parent` that have `mark` in their arguments. Other tests in this
 * process start some too.
 */
async function clientPids(parent: number, mark: string): Promise<readonly number[]> {
  const found: number[] = [];
  for (const name of await readdir("/proc")) {
    if (!/^\d+$/.test(name)) continue;
    const [status, words] = await Promise.all(
      ["status", "cmdline"].map((file) => readFile(`/proc/${name}/${file}`, "utf8").catch(() => "")),
    );
    if (
      status?.includes(`\nPPid:\t${parent}\n`) &&
      words?.includes(registryCommand.at(-1) ?? "") &&
      words.includes(mark)
    )
      found.push(Number(name));
  }
  return found;
}

async function isGone(pid: number): Promise<true | undefined> {
  const status = await readFile(`/proc/${pid}/status`, "utf8").catch(() => "");
  return status === "" || status.includes("\nState:\tZ") ? true : undefined;
}

describe.skipIf(isSkipped)("the registry client process", () => {
  let directory: string;
  let harness: OciStoreHarness;
  let server: ImageServer;
  let isSilent: boolean;

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "muster-speaker-"));
    harness = await openOciStore({
      root: join(directory, "store"),
      credentialsPath: join(directory, "config.json"),
    });
    isSilent = true;
    const silence = (): Response => new Response(new ReadableStream({ start: () => {} }));
    server = startImageServer(image, (path) => (isSilent && isLayer(path) ? silence() : undefined));
  });
  afterEach(async () => {
    await server.stop();
    await rm(directory, { recursive: true, force: true });
  });

  const pull = async (name: string): Promise<unknown> =>
    harness.store.ensure(`${server.host}/${name}:1`, { signal: new AbortController().signal });
  const own = async (): Promise<readonly number[]> => clientPids(process.pid, directory);
  const firstClientPid = async (among = own): Promise<number> =>
    waitFor("a registry client process runs", async () => (await among())[0]);
  const layerIsRequested = async (): Promise<unknown> =>
    waitFor("the layer is requested", async () => (server.requests.some(isLayer) ? true : undefined));

  test("serves overlapping pulls, fails them when it dies, and exits after the last", async () => {
    const first = pull("first");
    const speaker = await firstClientPid();
    await layerIsRequested();
    const second = pull("second");
    await waitFor("the second pull has started", async () =>
      server.requests.some((path) => path.includes("/second/")) ? true : undefined,
    );
    // A terminal sends SIGINT to the whole process group, and only the agent should act on it.
    process.kill(speaker, "SIGINT");
    expect(await own()).toEqual([speaker]);
    process.kill(speaker, "SIGKILL");
    // The second pull waited for the shared layer, and then calls a process that is gone.
    const outcomes = await Promise.allSettled([first, second]);
    expect(outcomes.map(({ status }) => status)).toEqual(["rejected", "rejected"]);
    isSilent = false;
    await pull("third");
    await waitFor("no process is left", async () => ((await own()).length === 0 ? true : undefined));
  });

  test("fails its pull when killed, and is restarted for the next", async () => {
    const pulling = pull("app");
    await layerIsRequested();
    process.kill(await firstClientPid(), "SIGKILL");
    const words = "the registry client process exited with SIGKILL";
    expect(await pulling.catch((error: unknown) => String(error))).toContain(words);
    expect(await readdir(join(harness.root, "staging"))).toEqual([]);
    isSilent = false;
    expect(await pull("app")).toMatchObject({ digest: image.digest });
  });

  test("exits when its agent is killed", async () => {
    const script = join(import.meta.dir, "pull-child.ts");
    const agent = Bun.spawn([process.execPath, script, join(directory, "other"), `${server.host}/app:1`], {
      stdio: ["ignore", "ignore", "inherit"],
    });
    try {
      const speaker = await firstClientPid(async () => clientPids(agent.pid, ""));
      await layerIsRequested();
      agent.kill("SIGKILL");
      await agent.exited;
      await waitFor("the process has exited", () => isGone(speaker));
    } finally {
      agent.kill("SIGKILL");
    }
  });

  test("reports a version mismatch or a failed start without blocking later pulls", async () => {
    const other = "process.send({ kind: 'news' }); setInterval(() => {}, 1000)";
    const faults = {
      "is from another version": [process.execPath, "-e", other],
      "cannot be started": [join(directory, "nowhere")],
    };
    for (const [words, command] of Object.entries(faults)) {
      const { store } = await openOciStore({ root: join(directory, words), registryCommand: command });
      for (const name of ["first", "second"]) {
        const pulling = store.ensure(`${server.host}/${name}:1`, { signal: new AbortController().signal });
        const error: unknown = await pulling.catch((reason: unknown) => reason);
        expect(error).toBeInstanceOf(ImageError);
        expect(String(error)).toContain(words);
      }
    }
  });

  test("prints an error when started by hand", async () => {
    const child = Bun.spawn([...registryCommand, "{}"], { stdio: ["ignore", "ignore", "pipe"] });
    expect(await child.stderr.text()).toBe(
      "internal-registry is an internal command that only the agent may run\n",
    );
    expect(await child.exited).toBe(2);
  });
});
