/** WebAssembly with the compiled executable: the example, one-off runs, and a component behind the ingress. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { buildComponent, buildModule, wasmTools } from "../wasm/programs.ts";
import { registryHost } from "./fleet.ts";
import { IngressLab, missingForIngress } from "./ingress-lab.ts";

const missing = [...missingForIngress(), ...wasmTools.filter((program) => Bun.which(program) === null)];
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const example = join(import.meta.dir, "../../examples/wasm");
const host = "wasm.example.org";
const web = {
  name: "web",
  runtime: "wasm",
  image: `${registryHost}/web:1`,
  ports: [3000],
  hosts: [host],
  probes: { readiness: { http: "3000/", period: "1s" } },
  resources: { memory: "128Mi" },
};

describe.skipIf(missing.length > 0)("runtime: wasm", () => {
  let lab: IngressLab;
  const muster = (...args: readonly string[]) => lab.fleet.text("n1", ...args);
  const load = async (bytes: Uint8Array, name: string): Promise<void> => {
    const path = join(lab.fleet.directory, "program.wasm");
    await Bun.write(path, bytes);
    await muster("image", "load", path, "--name", name);
  };
  const untilResponse = () =>
    waitFor("the component responds", async () => {
      const { out, errors } = await lab.curl(`https://${host}/echo`, "--data", "hello");
      return out === "new instance\nhello" || notYet(out + errors);
    });

  beforeAll(async () => {
    lab = await IngressLab.up("wasm", 1);
    await load(buildModule(join(example, "words.c")), "words:1");
  });
  afterAll(async () => lab?.down());

  test("examples/wasm works as described", async () => {
    await muster("apply", "-f", join(example, "words.yaml"), "--wait");
    // On the hour, the scheduled run is active and a second run is rejected.
    await waitFor("a run succeeds", async () => {
      const { code, errors } = await lab.fleet.on("n1", "runs", "begin", "words", "--wait");
      return code === 0 || notYet(errors);
    });
    expect(await muster("logs", "words")).toContain("/notes.txt: 2 lines, 8 words");
    const run = ["run", "--rm", "-i", "--runtime", "wasm", "words:1"];
    expect(await lab.fleet.withInput("n1", "one two\n", ...run)).toMatchObject({
      code: 0,
      out: "input: 1 lines, 2 words\n",
    });
  });

  test("a module can be loaded from standard input", async () => {
    const words = ["image", "load", "-", "--name", "empty:1"];
    const { code, errors } = await lab.fleet.withInput("n1", "\0asm\x01\0\0\0".padEnd(2_000, "\0"), ...words);
    expect(code, errors).toBe(0);
  });

  test("a WebAssembly image without the runtime is rejected with the cause", async () => {
    const { code, errors } = await lab.fleet.on("n1", "run", "--rm", "words:1");
    expect(errors).toContain("is WebAssembly, not a Linux program: set runtime: wasm");
    expect(code).not.toBe(0);
  });

  test("a component from a registry responds through the ingress, also after a trap", async () => {
    await load(await buildComponent("server"), "web:1");
    await muster("image", "push", "web:1", web.image);
    await Promise.all([lab.pushProxy(), lab.point(host)]);
    await muster("add", "ingress", "mail=ann@example.org", ...lab.authorityParameters);
    await lab.apply(web);
    await untilResponse();
    expect((await lab.curl(`https://${host}/trap`, "-w", "%{http_code}")).out).toBe("500");
    await untilResponse();
    expect(await muster("logs", "web")).toContain("/module.wasm trapped");
  });

  test.skipIf(!isLong).each(["freeze", "stop"])(
    "a request wakes a component with sleep: %s",
    async (sleep) => {
      await lab.apply({ ...web, scale: { min: 0, idle: "2s", sleep } });
      await waitFor("the component sleeps", async () => {
        const listed = await muster("ps");
        return /web.*asleep/.test(listed) || notYet(listed);
      });
      await untilResponse();
    },
  );
});
