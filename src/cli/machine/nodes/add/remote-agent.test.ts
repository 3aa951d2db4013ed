import { expect, test } from "bun:test";
import { RootShell } from "../../../../client/ssh/root-shell.ts";
import { RemoteAgent } from "./remote-agent.ts";

async function statusOf(status: object) {
  const login = {
    run: async () => ({
      code: 0,
      out: Buffer.from(`-- muster begins --\n${JSON.stringify(status)}`),
      errors: "",
    }),
  };
  const shell = await RootShell.open(login, {
    url: "ssh://n2",
    name: "n2",
    user: undefined,
    port: undefined,
    socketPath: undefined,
  });
  const up = { words: [], values: new Map(), dataDirectory: "/srv/m", socket: "/srv/m/muster.sock" };
  return new RemoteAgent(shell, "muster", up).status();
}

test("an agent whose join the fleet has rejected does not count as a member", async () => {
  const joined = { id: "1", name: "n2", admittedBy: { address: "10.0.0.1:7440" } };
  expect(await statusOf(joined)).toMatchObject({ name: "n2" });
  await expect(statusOf({ ...joined, refusal: "n1 rejects it" })).rejects.toThrow(
    "the agent of n2 is running, but is not a member of the fleet: n1 rejects it",
  );
});
