/** Tests the freeze of a volume snapshot with cgroup v2 and systemd, in an emulated guest. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { addAddress, applyCommand, cgroupOf, get, httpd, startService } from "./guest/agent.ts";
import { canRunGuest, Guest } from "./guest/guest.ts";

const write = "while :; do echo >>/data/file; sleep 0.2; done";
/** systemd and Docker do the same in a container, which leaves the container's own cgroup without processes. */
const enterChildCgroup = "mkdir /sys/fs/cgroup/init; echo $$ >/sys/fs/cgroup/init/cgroup.procs";

/**
 * Returns a script that starts a snapshot as the job `$!`, and stops the agent as soon as the container is frozen.
 * A freeze can last only 15 ms, so the shell polls with real-time priority, and sleeps by reading an empty pipe.
 */
const stopAgentInFreeze = (name: string, within: string): string => `
  agent=$(systemctl show --property MainPID --value muster) events=$(echo ${cgroupOf(name)}/cgroup.events)
  exec 3<> <(:)
  muster volume snapshot ${name} --within ${within} &
  chrt --fifo --reset-on-fork --pid 1 $$
  until [[ $(<$events) == *"frozen 1"* ]]; do kill -0 $!; read -t 0.001 -u 3 || true; done
  kill -STOP $agent`;

/** Returns a script that prints whether a deployment writes to its volume during one second. */
const isWriting = (name: string): string => `
  file=/proc/$(cat $(find ${cgroupOf(name)} -name cgroup.procs) | sort -n | sed -n 1p)/root/data/file
  size=$(wc -c <$file); sleep 1; [ $(wc -c <$file) = $size ] && echo paused || echo writing`;

describe.skipIf(!canRunGuest())("a snapshot with cgroup v2", () => {
  let guest: Guest;

  const deploy = (name: string, fields: object): Promise<string> =>
    guest.text(applyCommand(name, { mounts: ["data:/data"], ...fields }));
  const watchdogs = (): Promise<string> => guest.text("find /sys/fs/cgroup -name 'thaw_*'");

  beforeAll(async () => {
    guest = await Guest.boot();
    await guest.text(addAddress);
    await startService(guest);
    await deploy("writer", { command: ["sh", "-c", write] });
  });
  afterAll(() => guest?.remove());

  test("the writer is frozen during the snapshot, and continues afterwards", async () => {
    const script = [stopAgentInFreeze("writer", "1m"), isWriting("writer"), "kill -CONT $agent; wait $!"];
    expect(await guest.text(script.join("\n"))).toStartWith("paused\n");
    expect(await guest.text(isWriting("writer"))).toBe("writing");
    expect(await watchdogs()).toBe("");
  });

  test("the writer continues without an agent if the whole service is killed during the freeze", async () => {
    await guest.text(`${stopAgentInFreeze("writer", "5m")}
      systemctl kill --signal KILL muster; systemctl stop muster; kill $! || true`);
    expect(await guest.text(isWriting("writer"))).toBe("writing");
    await guest.text("systemctl start muster");
    await guest.until("muster volume snapshot writer");
    expect(await watchdogs()).toBe("");
  });

  test("the deadline thaws the writer while the agent hangs, and the snapshot is discarded", async () => {
    const { code, out, errors } = await guest.run(`${stopAgentInFreeze("writer", "3s")}
      sleep 3; ${isWriting("writer")}
      kill -CONT $agent; wait $!`);
    expect({ code, out }).toEqual({ code: 1, out: "writing" });
    expect(errors).toContain("was discarded, because the pause of its containers reached the limit of 3 s");
  });

  test("an early thaw discards the snapshot of a writer that runs in a child cgroup", async () => {
    await deploy("nested", { command: ["sh", "-c", `${enterChildCgroup}; ${write}`], privileged: true });
    await guest.until(`grep . ${cgroupOf("nested")}/init/cgroup.procs`);
    await guest.text("muster volume snapshot nested");
    const { code, out, errors } = await guest.run(`${stopAgentInFreeze("nested", "1m")}
      echo 0 >${cgroupOf("nested")}/cgroup.freeze; ${isWriting("nested")}
      kill -CONT $agent; wait $!`);
    expect({ code, out }).toEqual({ code: 1, out: "writing" });
    expect(errors).toContain("was discarded");
  });

  test("a sleeping replica stays frozen through a snapshot, and a request still wakes it", async () => {
    await deploy("asleep", { ...httpd, ports: ["8080:80"], scale: { min: 0, idle: "2s", sleep: "freeze" } });
    await guest.until(`grep 'frozen 1' ${cgroupOf("asleep")}/cgroup.events`);
    const state = `cd ${cgroupOf("asleep")}; cat cgroup.events cgroup.procs; grep usage_usec cpu.stat`;
    const before = await guest.text(state);
    await guest.text("muster volume snapshot asleep");
    expect(await guest.text(state)).toBe(before);
    expect(await guest.text(`${get} 10.99.0.1:8080/hostname`)).toBe("asleep-0");
  });
});
