import { afterAll, afterEach, expect, spyOn, test } from "bun:test";
import { createMemoryNode } from "../../../../../test/memory-node.ts";
import { Interrupted } from "../../../../client/failures.ts";
import { ProblemError } from "../../../../model/problems/problem.ts";
import { newInviteId } from "../../../../node/identity/invite.ts";
import { FleetConnection } from "./fleet-connection.ts";

const node = await createMemoryNode();
const { fleet } = node.agent;
const create = fleet.invite.bind(fleet);
const invite = spyOn(fleet, "invite");
afterEach(async () => expect((await fleet.invites.list()).invites).toEqual([]));
afterAll(() => node.close());

const ignore = async () => {};
function connect(interrupted = new AbortController().signal): FleetConnection {
  const console = { write: ignore, writeError: ignore, input: async function* () {}, terminal: undefined };
  return new FleetConnection(
    { socket: node.socketPath },
    { env: {}, exitCode: 0, console: { ...console, interrupted } },
  );
}

test("Ctrl-C during the request revokes an invite that the agent creates only afterwards", async () => {
  const ctrlC = new AbortController();
  const requested = Promise.withResolvers<Parameters<typeof create>[0]>();
  const response = Promise.withResolvers<Awaited<ReturnType<typeof create>>>();
  invite.mockImplementationOnce((wanted) => {
    requested.resolve(wanted);
    ctrlC.abort();
    return response.promise;
  });
  const failure = await connect(ctrlC.signal)
    .withInvite(newInviteId(), ignore)
    .catch((error: unknown) => error);
  expect(failure).toBeInstanceOf(Interrupted);
  response.resolve(await create(await requested.promise));
});

test("an invite whose response is lost is revoked", async () => {
  invite.mockImplementationOnce(async (wanted) => {
    await create(wanted);
    throw new ProblemError({ code: "unreachable", message: "the relay did not respond" });
  });
  expect(await connect().withInvite(newInviteId(), ignore).catch(String)).toContain(
    "the relay did not respond",
  );
});

test("an id cannot be used for a second invite, which would not be listed", async () => {
  const { client } = connect();
  const id = newInviteId();
  await client.invite(600_000, true, id);
  expect(await client.invite(3_600_000, false, id).catch(String)).toContain("already exists");
  await client.revokeInvite(id);
});
