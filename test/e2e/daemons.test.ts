/** Replicas in containerd and Docker, on machines that lose power and have Docker's firewall rules. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { startDaemon } from "./daemons.ts";
import { Fleet } from "./fleet.ts";

describe.if(isLong)("containerd and Docker in a fleet", () => {
  let fleet: Fleet;
  const names = ["containerd", "docker"] as const;
  const firewall = { iptables: true, bridge: "" };
  const fetches = async (from: string, to: string): Promise<void> => {
    await waitFor(`${from} reaches ${to}`, async () => {
      const ran = await fleet.on(
        "n1",
        "exec",
        from,
        "--",
        "busybox",
        "wget",
        "-qO-",
        `http://${to}:80/hostname`,
      );
      return ran.out.startsWith(to) || notYet(ran.errors);
    });
  };

  beforeAll(async () => {
    fleet = await Fleet.up("daemons", 3);
    await startDaemon(fleet, "n2", "docker", firewall);
    // Docker sets this policy only if it starts before forwarding is on.
    await fleet.lab("exec", "n2", "--", "iptables", "--policy", "FORWARD", "DROP");
    for (const name of [...names, "runc"]) {
      const command = ["busybox", "httpd", "-f", "-h", "/etc"];
      const manifest = {
        name,
        image: fleet.image,
        runtime: name,
        command,
        init: true,
        place: { on: [name === "runc" ? "node=n1" : "node=n2"] },
      };
      const ran = await fleet.withInput("n1", JSON.stringify(manifest), "apply", "-f", "-");
      expect(ran).toMatchObject({ code: 0 });
      await fleet.untilExactly("n1", name, 1);
    }
  });
  afterAll(() => fleet.down());

  test("replicas reach each other beside Docker's firewall rules", async () => {
    await fetches("runc", "docker");
    await fetches("docker", "containerd");
    await fetches("containerd", "runc");
  });

  test.each([...names])("a one-off run in %s gets its input and returns its exit code", async (name) => {
    const ran = await fleet.withInput(
      "n1",
      "input",
      "run",
      "--rm",
      "-i",
      "--runtime",
      name,
      fleet.image,
      "sh",
      "-c",
      "cat; exit 5",
    );
    expect(ran).toMatchObject({ code: 5, out: "input" });
  });

  test("after a power cut, new containers replace the daemons' stale records", async () => {
    const records = async (): Promise<readonly string[]> => [
      ...(await (await startDaemon(fleet, "n2", "docker", firewall)).names()),
      ...(await (await startDaemon(fleet, "n2", "containerd")).names()),
    ];
    const before = await records();
    await fleet.lab("kill", "n2");
    await fleet.lab("start", "n2");
    await waitFor("the daemons have only new containers", async () => {
      const now = await records();
      return (now.length === 2 && now.every((name) => !before.includes(name))) || notYet(now.join());
    });
    for (const name of names) await fetches("runc", name);
  });
});
