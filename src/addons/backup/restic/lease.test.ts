import { expect, test } from "bun:test";
import { endedAfterMs, leaseScript, OwnRuns } from "./lease.ts";

const self = { namespace: "shop", name: "backup" };

test("only the runs of one add-on in one fleet share a host name", () => {
  const others = [
    new OwnRuns(self, "second"),
    new OwnRuns({ ...self, namespace: "forum" }, "first"),
    new OwnRuns({ ...self, name: "weekly" }, "first"),
  ];
  const { hostname } = new OwnRuns(self, "first");
  expect(new OwnRuns(self, "first").hostname).toBe(hostname);
  expect(others.map((one) => one.hostname)).not.toContain(hostname);
});

test("a run is alone once the leases of the previous controller and of each lost run have ended", () => {
  let nowMs = 0;
  const runs = new OwnRuns(self, "first", () => nowMs);
  const isAloneAfter = (ms: number): boolean => {
    nowMs += ms;
    return runs.isAlone();
  };
  runs.begin();
  expect([isAloneAfter(endedAfterMs - 1), isAloneAfter(1)]).toEqual([false, true]);
  runs.begin();
  expect(runs.isAlone()).toBe(false);
  runs.end({ isLost: false });
  expect(runs.isAlone()).toBe(true);
  expect(runs.mayHaveLeftLock).toBe(false);
  runs.end({ isLost: true });
  expect(runs.mayHaveLeftLock).toBe(true);
  runs.begin();
  expect([isAloneAfter(endedAfterMs - 1), isAloneAfter(1)]).toEqual([false, true]);
});

const shells = [["sh"], ["bash", "--posix"], ["busybox", "sh"]].filter(([name = ""]) => Bun.which(name));

test.concurrent.each(shells.map((shell) => [shell]))(
  "the container's script outlives its lease only with heartbeats (%j)",
  async (shell) => {
    const child = Bun.spawn([...shell, "-c", leaseScript, "1"], { stdin: "pipe", stdout: "ignore" });
    const heartbeats = setInterval(() => void child.stdin.write("\n"), 50);
    // The script must survive more than one lease of a second.
    const early = await Promise.race([child.exited, Bun.sleep(1_500)]);
    clearInterval(heartbeats);
    expect(early).toBeUndefined();
    await child.exited;
  },
);
