/** Placement rules, autoscaling and the verified history of one deployment. The tests build on each other. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { canRun } from "../integration/machine-needs.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";

describe.skipIf(!canRun("placement", missingTools()))("a busy deployment", () => {
  let fleet: Fleet;
  beforeAll(async () => void (fleet = await Fleet.shared("placement")));
  afterAll(() => fleet?.down());

  test("its CPU usage adds a replica, on the only machine that its rules leave", async () => {
    const file = JSON.stringify({
      name: "spinner",
      image: fleet.image,
      command: ["sh", "-c", "while :; do :; done"],
      stopSignal: "SIGKILL",
      // The target is far below the limit, so that the loop exceeds it on a busy host too.
      resources: { cpu: "100m", cpuReservation: "20m" },
      scale: { min: 1, max: 2, cpu: "10%" },
      place: { on: ["node!=n1"], perNode: 1 },
    });
    const applied = await fleet.withInput("n1", file, "apply", "-f", "-", "--wait", "--timeout=5m");
    expect(applied).toMatchObject({ code: 0 });
    await fleet.untilExactly("n1", "spinner", 2);
    expect(fleet.containers("spinner").map(({ machine }) => machine)).toEqual(["n2", "n3"]);
    expect(await fleet.text("n1", "events", "spinner")).toContain("1 to 2 replicas");
  });

  test("its history matches its own checkpoint, and no other", async () => {
    const verify = (...flags: string[]) => fleet.on("n1", "events", "spinner", "--verify", ...flags);
    const checkpoint = await waitFor("every voter's history is intact", async () => {
      const { code, out, errors } = await verify();
      return code === 0 ? /newest: (\S+)/.exec(out)?.[1] : notYet(out + errors);
    });
    expect(await verify("--against", checkpoint)).toMatchObject({ code: 0 });
    expect(await verify("--against", checkpoint.replace(/:.*/, `:${"0".repeat(32)}`))).toMatchObject({
      code: 1,
    });
  });
});
