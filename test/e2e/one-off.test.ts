/**
 * Tests of `muster run --rm` and `--from`: streams, exit codes, signals, and what a run inherits from a
 * deployment.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

describe.skipIf(missing.length > 0)("one-off runs", () => {
  let fleet: Fleet;
  beforeAll(async () => {
    fleet = await Fleet.shared("runs");
  });
  afterAll(async () => {
    await fleet?.down();
  });

  const onN2 = (...flags: readonly string[]) => [
    "run",
    "--rm",
    "--constraint",
    "node=n2",
    ...flags,
    fleet.image,
  ];
  /** Resolves when the program has written something. */
  const begun = async (script: string, ...flags: readonly string[]) => {
    const child = fleet.start("n1", ...onN2(...flags), "sh", "-c", script);
    const reader = child.stdout.getReader();
    await reader.read();
    return { child, reader };
  };

  test("stdout and stderr stay separate and complete, stdin reaches EOF, and the exit code is forwarded", async () => {
    const script = "printf first; wc -c >&2; head -c 20000000 /dev/zero; exit 7";
    const ran = await fleet.withInput("n1", "x".repeat(1_000_000), ...onN2("-i"), "sh", "-c", script);
    expect([ran.code, ran.out.slice(0, 5), ran.out.length]).toEqual([7, "first", 20_000_005]);
    expect(ran.errors).toContain("1000000\n");
  });

  test("a run that cannot start exits with 125 and the reason", async () => {
    const [image, program, place] = await Promise.all([
      fleet.on("n1", "run", "--rm", `${fleet.image}-none`),
      fleet.on("n1", ...onN2(), "/no/program"),
      fleet.on("n1", ...onN2("--memory", "900Gi")),
    ]);
    expect(image).toMatchObject({ code: 125, errors: expect.stringContaining("idle:1-none") });
    expect(program).toMatchObject({ code: 125, errors: expect.stringContaining("/no/program") });
    expect(place).toMatchObject({ code: 125, errors: expect.stringContaining("memory") });
  });

  test("the first interrupt is forwarded to the program, and the second kills it", async () => {
    const { child, reader } = await begun(
      "trap 'echo heard' INT; echo up; while :; do sleep 99 & wait; done",
    );
    child.kill("SIGINT");
    expect(Buffer.from((await reader.read()).value ?? []).toString()).toBe("heard\n");
    child.kill("SIGINT");
    expect([130, 137]).toContain(await child.exited);
  });

  test("a shell has the caller's terminal", async () => {
    let said = "";
    const child = Bun.spawn([binaryPath, ...onN2("-it"), "sh"], {
      env: { ...process.env, ...fleet.environment("n2") },
      terminal: {
        cols: 91,
        rows: 33,
        data: (_terminal, data) => void (said += Buffer.from(data).toString()),
      },
    });
    await waitFor("a prompt appears", async () => said.includes("# ") || notYet(said));
    child.terminal?.write("stty size; exit 3\n");
    expect(await child.exited).toBe(3);
    expect(said).toContain("33 91");
  });

  test("a run from a deployment that is still starting waits for its volume", async () => {
    await fleet.text("n1", "run", "--name", "fresh", "-v", "data:/data", "--stop-timeout", "0s", fleet.image);
    await fleet.text("n1", "run", "--from", "fresh", "sh", "-c", "echo seed >/data/note");
    await fleet.untilExactly("n1", "fresh", 1);
    expect(await fleet.text("n1", "exec", "fresh", "cat", "/data/note")).toBe("seed\n");
  });

  test("a run from a deployment inherits its variables, secrets, volumes and permissions, and its writes persist", async () => {
    const { image } = fleet;
    const db = { name: "db", image, private: true, allow: ["runs/wiki"], stopTimeout: "0s", ports: [80] };
    const manifests = [
      {
        ...db,
        command: ["sh", "-c", "echo rows >/tmp/index.html; exec busybox httpd -f -h /tmp"],
        probes: { startup: { tcp: 80, period: "200ms", timeout: "200ms", failureThreshold: 100 } },
      },
      {
        ...{
          name: "wiki",
          image,
          env: { A: "a", B: "b" },
          mounts: ["data:/data"],
          place: { on: ["node=n3"] },
        },
        files: [{ path: "/secret", secret: true, content: "hush " }],
      },
    ];
    const file = manifests.map((one) => JSON.stringify(one)).join("\n---\n");
    expect(await fleet.withInput("n1", file, "apply", "-f", "-", "--wait")).toMatchObject({ code: 0 });
    const script = "echo -n $A$B' ' | cat - /secret >/data/note; busybox wget -qO- http://db >>/data/note";
    await fleet.text("n1", "run", "--from", "wiki", "-e", "B=c", "sh", "-c", script);
    expect(await fleet.text("n1", "exec", "wiki", "cat", "/data/note")).toBe("ac hush rows\n");
    await waitFor("nothing remains of the runs", async () => {
      const listed = await fleet.text("n1", "ps");
      return listed.includes("-run-") ? notYet(listed) : true;
    });
  });
});
