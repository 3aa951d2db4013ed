/** MicroVMs in a lab of one, with the features that involve the supervisor or the fabric. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { canRun } from "../integration/machine-needs.ts";
import { vmPrograms } from "../integration/vm-rig.ts";
import { isLong } from "../rounds.ts";
import { vmGuest } from "../vm-guest.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { Fleet } from "./fleet.ts";
import { drainOnTerm } from "./requests.ts";

describe.skipIf(!isLong || !canRun("microVMs", vmPrograms))("microVMs", () => {
  let fleet: Fleet;
  const shell = (script: string) => ({ image: fleet.image, command: ["/bin/sh", "-c", script] });
  const server = (directory: string, delaySeconds = 0) =>
    shell(
      `${drainOnTerm}; sleep ${delaySeconds}; busybox httpd -p 0.0.0.0:80 -h ${directory}; sleep 9999 & wait`,
    );
  const apply = async (fields: object): Promise<void> => {
    const manifest = JSON.stringify({ name: "web", runtime: "vm", ...fields });
    expect(
      await fleet.withInput("n1", manifest, "apply", "-f", "-", "--wait", "--timeout", "9m"),
    ).toMatchObject({ code: 0 });
  };
  const inside = (script: string): Promise<string> =>
    fleet.text("n1", "exec", "web", "--", "sh", "-c", script);

  beforeAll(async () => {
    fleet = await Fleet.up("vm", 1, { flags: ["--vm-dir", await vmGuest()] });
  });
  afterEach(() => fleet.reset());
  afterAll(async () => fleet?.down());

  test("an internal replica with an init container and an exec probe is reached by its name, on IPv4 only", async () => {
    const mounts = ["data:/data"];
    await apply({
      network: "internal",
      initContainers: [{ name: "init", ...shell("echo prepared >/data/index.html"), mounts }],
      containers: [
        { name: "web", ...server("/data"), mounts, probes: { readiness: { exec: ["sh", "-c", ":"] } } },
      ],
    });
    await waitFor("the name has only an IPv4 address", async () => {
      const answer = await inside("busybox nslookup web. 127.0.0.11; :");
      return (/^Address: \d+\./m.test(answer) && !/^Address: fd/m.test(answer)) || notYet(answer);
    });
    expect(await inside("busybox wget -qO- http://web")).toBe("prepared\n");
  });

  test("an update loses no request while the new program takes longer than a container's port wait", async () => {
    await apply({ ...server("/etc"), ports: ["8080:80"] });
    const url = "http://10.99.0.1:8080/hostname";
    await fleet.inSwitch("curl", "--noproxy", "*", "--retry", "9", "--retry-connrefused", url);
    const client = [process.execPath, join(import.meta.dir, "steady-requests.ts"), url];
    await using requests = Bun.spawn(["nsenter", `--net=/run/netns/muster-${fleet.name}-sw`, ...client], {
      stdin: "pipe",
      env: {},
    });
    await apply({ ...server("/etc", 35), ports: ["8080:80"] });
    await requests.stdin.end();
    expect(await requests.stdout.json()).toMatchObject({ failures: [] });
  });

  test("a one-off run without a network passes its input, output and exit code", async () => {
    const run = ["run", "--rm", "-i", "--runtime", "vm", "--network", "none", fleet.image];
    const result = await fleet.withInput(
      "n1",
      "input\n",
      ...run,
      "sh",
      "-c",
      "cat; ls /sys/class/net; exit 5",
    );
    expect(result).toMatchObject({ code: 5, out: "input\nlo\n" });
  });
});
