/**
 * The handlers for a page's non-streaming requests. Each request is validated and rebuilt, never forwarded
 * unchanged.
 */
import * as v from "valibot";
import { tagsOfRestart } from "../../../applying/deployments/moved-tags.ts";
import { readAtMost } from "../../../client/bounded-input.ts";
import { ProblemError } from "../../../model/problem.ts";
import { pageBytesMax, type Named, type Questions } from "../page-messages.ts";
import { countSchema, namedEntries, parsed, permitted, type Reach } from "./reach.ts";

type Answering<Answer> = (reach: Reach, body: string, signal: AbortSignal) => Promise<Answer>;

function question<Given extends Named, Answer>(
  need: "look" | "change",
  schema: v.GenericSchema<unknown, Given>,
  answer: (client: Reach["client"], key: Named, given: Given, signal: AbortSignal) => Promise<Answer>,
): Answering<Answer> {
  return (reach, body, signal) => {
    const given = parsed(schema, body);
    return answer(reach.client, permitted(reach, need, given), given, signal);
  };
}

const questions: { readonly [Name in keyof Questions]: Answering<Questions[Name]["answer"]> } = {
  history: question("look", v.object(namedEntries), (client, key, _given, signal) =>
    Array.fromAsync(client.events(key, { follow: false, sinceIndex: 0, signal })),
  ),
  past: question("look", v.object(namedEntries), (client, key) => client.pastUsage(key)),
  scale: question(
    "change",
    v.object({ ...namedEntries, replicas: countSchema }),
    async (client, key, { replicas }) => (await client.scale(key, replicas)).notes,
  ),
  restart: question(
    "change",
    v.object({ ...namedEntries, replica: v.exactOptional(countSchema) }),
    async (client, key, { replica }) => {
      if (replica !== undefined) return client.restartReplica(key, replica).then(() => []);
      const { pins } = await tagsOfRestart(client, key, {});
      return (await client.restart(key, pins)).notes;
    },
  ),
};

const byPath = new Map<string, Answering<unknown>>(
  Object.entries(questions).map(([name, answering]) => [`/ask/${name}`, answering]),
);

export async function answerTo(reach: Reach, path: string, request: Request): Promise<unknown> {
  const answering = request.method === "POST" ? byPath.get(path) : undefined;
  if (answering === undefined)
    throw new ProblemError({ code: "not-found", message: "no such dashboard endpoint" });
  const body = await readAtMost(request.body ?? new Blob().stream(), pageBytesMax, request.signal);
  if (body === undefined)
    throw new ProblemError({ code: "invalid-request", message: "the request is too long" });
  return answering(reach, body.toString(), request.signal);
}
