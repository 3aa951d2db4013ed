/**
 * Tests of a new user's first problems: missing permissions, missing conmon, and an agent that does not
 * start.
 */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "bun:test";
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
import { enterFreshNetwork } from "../integration/fabric-rig.ts";
import { waitFor } from "../wait-for.ts";
import { binaryPath, buildIfOld, missingTools, run } from "./binary.ts";

const missing = [...missingTools(), ...(Bun.which("setpriv") === null ? ["setpriv"] : [])];
if (missing.length > 0) console.log(`first steps are left out; missing: ${missing.join(", ")}`);
const isSkipped = missing.length > 0 && process.env["CI"] !== "true";

const directory = mkdtempSync(join(tmpdir(), "muster-first-"));
const env = { MUSTER_CONFIG: "/dev/null", MUSTER_PEOPLE_DIR: "off" };
/** A copy that other users can execute, because the clone may be in root's home directory. */
const openBinary = join(directory, "muster");
const asNobody = ["setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups", openBinary];

describe.skipIf(isSkipped)("first steps", () => {
  beforeAll(async () => {
    chmodSync(directory, 0o755);
    await buildIfOld();
    copyFileSync(binaryPath, openBinary);
  });
  afterAll(() => rmSync(directory, { recursive: true, force: true }));

  test("install copies a binary that another user can replace, and refuses if the copy would be no safer", async () => {
    const install = (mode: string, then: string) =>
      run(
        [
          ...["unshare", "--mount", "sh", "-c"],
          `mount -t tmpfs -o mode=755 none /usr/local && mkdir -m ${mode} /usr/local/bin || exit
          "$0" install --no-start --unit /usr/local/units/muster.service >/dev/null; ${then}`,
          openBinary,
        ],
        env,
      );
    const copied = await install(
      "755",
      `cmp "$0" /usr/local/bin/muster; stat -c '%U %a' /usr/local/bin/muster; grep -rhoE '/[^ =]*/muster( up| internal|$)' /usr/local/units | sort`,
    );
    expect(copied.errors).toBe("note: the service runs a copy that root owns, /usr/local/bin/muster\n");
    expect(copied.out).toBe(
      "root 755\n/usr/local/bin/muster\n/usr/local/bin/muster internal\n/usr/local/bin/muster up\n/var/lib/muster\n",
    );
    const refused = await install("775", "find /usr/local");
    expect(refused.errors).toContain("a user other than root can change /usr/local/bin,");
    expect(refused.out).toBe("/usr/local\n/usr/local/bin\n");
  });

  test("without root, starting an agent and opening its socket fail with a clear message", async () => {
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

  test("a bad address gives a clear error, and a closed output pipe gives none", async () => {
    const up = await run(
      [binaryPath, "up", "--data-dir", join(directory, "lost"), "--listen", "nowhere.invalid"],
      env,
    );
    expect([up.code, up.errors]).toEqual([1, expect.stringContaining("is not an address of this machine")]);
    for (const words of [["--help"], ["up", "--help"], ["--version"]]) {
      // The reader exits before the first byte is written.
      const script = 'exec {pipe}> >(exit 0); wait $!; "$@" >&$pipe';
      const deaf = await run(["bash", "-c", script, "bash", binaryPath, ...words], env);
      expect([words, deaf]).toEqual([words, { code: 141, out: "", errors: "" }]);
    }
  });

  test("Ctrl-C during the first start shuts down cleanly and leaves no partial fleet", async () => {
    // An agent enables IP forwarding in its network namespace.
    onTestFinished(await enterFreshNetwork());
    const data = join(directory, "interrupted");
    const agent = Bun.spawn([binaryPath, "up", "--data-dir", data, "--listen", "127.0.0.1:0"], {
      env: { ...process.env, ...env },
      stdio: ["ignore", "ignore", "pipe"],
      // Use a separate process group, because a terminal signals the whole group.
      detached: true,
    });
    // The store exists but the fleet does not yet: its keys are being generated.
    await waitFor("the store is open", async () => existsSync(join(data, "muster.db")) || undefined);
    process.kill(-agent.pid, "SIGINT");
    const [errors, code] = await Promise.all([agent.stderr.text(), agent.exited]);
    expect([code, errors]).toEqual([0, expect.stringContaining("agent stopped")]);
    expect(readdirSync(data).filter((name) => name.startsWith("identity"))).toEqual(["identity"]);
  });

  test("a relative data directory is resolved to an absolute path", async () => {
    const { errors } = await run([binaryPath, "--data-dir", "here", "ps"], env);
    expect(errors).toContain(`no agent is listening on ${join(process.cwd(), "here/muster.sock")}`);
  });

  test("without conmon, doctor names the package to install and up suggests doctor", async () => {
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
    const why = "muster: cannot run conmon: it is not installed\nnext: muster doctor shows what to install\n";
    expect(await without("up", ...flags)).toEqual({ code: 1, out: "", errors: why });
    writeFileSync(join(data, "agent.log"), "what an earlier agent said\n");
    const detached = await without("up", "--detach", ...flags);
    expect([detached.code, detached.errors]).toEqual([
      1,
      `muster: the agent exited during startup:\n${why}next: see the full log in ${join(data, "agent.log")}\n`,
    ]);
  });
});
