/** What somebody meets who has just installed the binary: no rights, no conmon, an agent that did not start. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import {
  chmodSync,
  copyFileSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { waitFor } from "../wait-for.ts";
import { binaryPath, buildIfOld, missingTools, run } from "./binary.ts";

const missing = [...missingTools(), ...(Bun.which("setpriv") === null ? ["setpriv"] : [])];
if (missing.length > 0) console.log(`first steps are left out; missing: ${missing.join(", ")}`);
const isSkipped = missing.length > 0 && process.env["CI"] !== "true";

const directory = mkdtempSync(join(tmpdir(), "muster-first-"));
const env = { MUSTER_CONFIG: "/dev/null", MUSTER_PEOPLE_DIR: "off" };
/** Where another user can reach it: a clone may lie in root's own directory. */
const openBinary = join(directory, "muster");
const asNobody = ["setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups", openBinary];

describe.skipIf(isSkipped)("first steps", () => {
  beforeAll(async () => {
    chmodSync(directory, 0o755);
    await buildIfOld();
    copyFileSync(binaryPath, openBinary);
  });
  afterAll(() => rmSync(directory, { recursive: true, force: true }));

  test("without root: neither an agent nor its socket, and that is said", async () => {
    const socket = join(directory, "muster.sock");
    writeFileSync(socket, "", { mode: 0o600 });
    expect(await run([...asNobody, "--socket", socket, "ps"], env)).toEqual({
      code: 3,
      out: "",
      errors: `muster: this user may not open the agent's socket ${socket}\nnext: run this as root, such as with sudo\n`,
    });
    const up = await run([...asNobody, "up", "--data-dir", join(directory, "nobody")], env);
    expect([up.code, up.errors]).toEqual([1, expect.stringContaining("the agent needs root")]);
  });

  test("mistakes in an address, and readers that are gone, get a sentence or nothing", async () => {
    const up = await run(
      [binaryPath, "up", "--data-dir", join(directory, "lost"), "--listen", "nowhere.invalid"],
      env,
    );
    expect([up.code, up.errors]).toEqual([1, expect.stringContaining("is not an address of this machine")]);
    for (const words of [["--help"], ["up", "--help"], ["--version"]]) {
      // The reader has ended before the first byte is written.
      const script = 'exec {pipe}> >(exit 0); wait $!; "$@" >&$pipe';
      const deaf = await run(["bash", "-c", script, "bash", binaryPath, ...words], env);
      expect([words, deaf]).toEqual([words, { code: 141, out: "", errors: "" }]);
    }
  });

  test("Ctrl-C in the middle of a first start ends it in order, and leaves no half of a fleet", async () => {
    const data = join(directory, "interrupted");
    const agent = Bun.spawn([binaryPath, "up", "--data-dir", data, "--listen", "127.0.0.1:0"], {
      env: { ...process.env, ...env },
      stdio: ["ignore", "ignore", "pipe"],
      // A process group of its own: the terminal's signal reaches all of a group.
      detached: true,
    });
    // The store is there, the fleet is not: its keys are being made.
    await waitFor("the store is open", async () => existsSync(join(data, "muster.db")) || undefined);
    process.kill(-agent.pid, "SIGINT");
    const [errors, code] = await Promise.all([agent.stderr.text(), agent.exited]);
    expect([code, errors]).toEqual([0, expect.stringContaining("agent stopped")]);
    expect(readdirSync(data).filter((name) => name.startsWith("identity"))).toEqual(["identity"]);
  });

  test("a data directory is the same one wherever a command runs", async () => {
    const { errors } = await run([binaryPath, "--data-dir", "here", "ps"], env);
    expect(errors).toContain(`no agent answers on ${join(process.cwd(), "here/muster.sock")}`);
  });

  test("a machine without conmon: doctor says what to install, and up to ask it", async () => {
    const nothing = join(directory, "nothing");
    writeFileSync(nothing, "");
    const data = join(directory, "data");
    const conmon = Bun.which("conmon") ?? "";
    const without = (...words: readonly string[]) =>
      run(
        [
          "unshare",
          "--mount",
          "sh",
          "-c",
          'mount --bind "$0" "$1" && shift && exec "$@"',
          nothing,
          conmon,
          binaryPath,
          ...words,
        ],
        env,
      );
    const doctor = await without("doctor", "--data-dir", data);
    expect([doctor.code, doctor.out]).toEqual([1, expect.stringMatching(/^ {2}conmon: .*install/m)]);
    const flags = ["--data-dir", data, "--listen", "127.0.0.1:0"];
    const why = "muster: cannot run conmon: it is not installed\nnext: muster doctor says what to install\n";
    expect(await without("up", ...flags)).toEqual({ code: 1, out: "", errors: why });
    writeFileSync(join(data, "agent.log"), "what an earlier agent said\n");
    const detached = await without("up", "--detach", ...flags);
    expect([detached.code, detached.errors]).toEqual([
      1,
      `muster: the agent exited during startup:\n${why}next: see the full log in ${join(data, "agent.log")}\n`,
    ]);
  });
});
