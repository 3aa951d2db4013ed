/**
 * The request handlers of the task API, which is compatible with the orchestrator Orion
 * (github.com/bit2swaz/orion). Like Orion, the API returns errors as a line of text, and an empty task list
 * in `/raft` as `null`.
 */
import { machineHosts } from "../../model/fleet/websocket-address.ts";
import { apply } from "../../applying/apply.ts";
import { parseManifests } from "../../applying/manifests.ts";
import { readAtMost } from "../../client/bounded-input.ts";
import { errorMessage } from "../../model/error-message.ts";
import { ProblemError, type ProblemCode } from "../../model/problems/problem.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import type { RunContext } from "../addon.ts";
import { bearerOf, digestOf } from "../tokens/bearer.ts";
import { deploymentOf, invalid, manifestOf, readTask, taskIn, type Task } from "./task.ts";

const bodyBytesMax = 64 * 1024;
const waitingMax = 64;

const statuses: Partial<Record<ProblemCode, number>> = {
  "invalid-spec": 400,
  "invalid-request": 400,
  forbidden: 403,
  "over-quota": 403,
  "not-found": 404,
  conflict: 409,
  "already-exists": 409,
  unplaceable: 409,
  "too-many-requests": 429,
};

const textResponse = (status: number, text: string): Response =>
  new Response(`${text}\n`, {
    status,
    headers: { "content-type": "text/plain; charset=utf-8", "x-content-type-options": "nosniff" },
  });

const json = (status: number, value: unknown): Response =>
  new Response(`${JSON.stringify(value)}\n`, { status, headers: { "content-type": "application/json" } });

export class TaskApi {
  readonly #running: RunContext;
  /** Tasks are created one at a time, so that concurrent requests cannot exceed `max-tasks`. */
  #createQueue: Promise<unknown> = Promise.resolve();
  #waiting = 0;

  constructor(running: RunContext) {
    this.#running = running;
  }

  async handle(request: Request): Promise<Response> {
    const { token } = this.#running.values;
    // Reject browser requests. Otherwise any web page opened on the node could create tasks.
    if (request.headers.has("origin"))
      return textResponse(403, "requests from browsers (with an Origin header) are not allowed");
    if (token === undefined || digestOf(bearerOf(request) ?? "") !== digestOf(token))
      return textResponse(401, "expected Authorization: Bearer TOKEN");
    try {
      return await this.#route(request);
    } catch (error) {
      if (!(error instanceof ProblemError)) return textResponse(500, errorMessage(error));
      const { code, message, places = [] } = error.problem;
      return textResponse(statuses[code] ?? 500, places.map((place) => place.message).join("; ") || message);
    }
  }

  async #route(request: Request): Promise<Response> {
    const path = URL.parse(request.url, "http://tasks")?.pathname ?? "";
    const { method } = request;
    if (path === "/nodes") return json(200, await this.#nodes());
    if (path === "/raft") {
      const tasks = await this.#tasks();
      // Orion clients look for the leader, because only Orion's leader accepts writes. Every replica of this
      // add-on accepts writes, so each reports itself as leader.
      return json(200, {
        state: "Leader",
        taskCount: tasks.length,
        tasks: tasks.length === 0 ? null : tasks,
      });
    }
    const [isKnown, id] = /^\/tasks(?:\/([^/]+))?$/.exec(path) ?? [];
    if (isKnown === undefined) return textResponse(404, "404 page not found");
    if (id === undefined && method === "POST") return this.#post(request);
    if (id === undefined && method === "GET") return json(200, await this.#tasks());
    if (id === undefined || (method !== "GET" && method !== "DELETE"))
      return textResponse(405, "Method not allowed");
    return this.#handleTask(id.toLowerCase(), method);
  }

  async #nodes(): Promise<readonly object[]> {
    const members = (await this.#running.client.reachableNodes()).filter(
      ({ status }) => status === "alive" || status === "suspect",
    );
    return members.map(({ name, addresses }) => ({
      ip: machineHosts(addresses)[0] ?? "",
      name,
      role: "worker",
      status: "alive",
    }));
  }

  async #tasks(): Promise<readonly Task[]> {
    const { client, self } = this.#running;
    const tasks = (await client.deployments(self.namespace))
      .filter(isKnown)
      .flatMap((view) => taskIn(view) ?? []);
    return tasks.toSorted((a, b) => Date.parse(a.StartTime) - Date.parse(b.StartTime));
  }

  async #handleTask(id: string, method: "GET" | "DELETE"): Promise<Response> {
    const { client, self, log } = this.#running;
    const key = { namespace: self.namespace, name: deploymentOf(id) };
    const task = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/.test(id)
      ? taskIn(await client.inspect(key))
      : undefined;
    if (task === undefined) return textResponse(404, "no such task");
    if (method === "DELETE") {
      await client.delete(key);
      log(`deleted ${key.name}`);
    }
    return json(200, task);
  }

  async #post({ body }: Request): Promise<Response> {
    const bytes = await readAtMost(body ?? new Blob([]).stream(), bodyBytesMax, this.#running.signal);
    if (bytes === undefined) return textResponse(413, "a task must be at most 64 KiB");
    const task = readTask(parsed(bytes), crypto.randomUUID(), new Date().toISOString());
    if (this.#waiting >= waitingMax)
      return textResponse(
        429,
        `too many requests: ${waitingMax} tasks are already being created; try again later`,
      );
    this.#waiting += 1;
    const created = this.#createQueue.then(() => this.#create(task)).finally(() => void (this.#waiting -= 1));
    this.#createQueue = created.catch(() => undefined);
    return created;
  }

  async #create(task: Task): Promise<Response> {
    const { client, self, values, log } = this.#running;
    const read = parseManifests([{ text: JSON.stringify(manifestOf(task)) }], self.namespace);
    if (!read.ok) throw new ProblemError(read.error);
    const maxTasks = Number(values["max-tasks"]);
    if ((await this.#tasks()).length >= maxTasks)
      return textResponse(429, `the limit of ${maxTasks} tasks is reached; remove one with DELETE /tasks/ID`);
    const [refusal] = (await apply(client, { declarations: read.value })).refusals;
    if (refusal !== undefined) throw refusal;
    log(`created ${deploymentOf(task.ID)} from the image ${task.Image}`);
    return json(201, task);
  }
}

function parsed(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(bytes));
  } catch {
    throw invalid("the body is not valid UTF-8 JSON");
  }
}
