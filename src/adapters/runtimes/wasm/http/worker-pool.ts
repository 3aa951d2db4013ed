/** The worker processes of an HTTP component. The pool starts with one, and grows while requests wait. */
import { startChild, type Program, type Transpiled } from "../runner/child.ts";
import type { RunnerSettings } from "../runner/launch.ts";

export interface Service {
  readonly settings: RunnerSettings;
  readonly program: Program;
  readonly component: Transpiled;
}

const mebibyte = 1024 * 1024;
const workersMax = 4;
/** A worker is replaced after this many requests, because the shim keeps the streams that an instance leaks. */
const requestsMax = 1_000;
/** A short wait for a busy worker is cheaper than a new worker. */
const growDelayMs = 100;
const idleMs = 30_000;

export class Worker {
  /** An abstract socket, which needs no writable directory. */
  readonly socket = `\0wasm-${crypto.randomUUID()}`;
  readonly exited: Promise<number>;
  requests = 0;
  readonly #child: Bun.Subprocess;
  #onIdle: (isAlive: boolean) => void = () => {};
  #isAlive = true;

  constructor({ settings, program, component }: Service) {
    const task = { kind: "http", program, component, socket: this.socket } as const;
    this.#child = startChild(settings.command, task, () => this.#onIdle(true));
    this.exited = this.#child.exited.finally(() => {
      this.#isAlive = false;
      this.#onIdle(false);
    });
  }

  get isAlive(): boolean {
    return this.#isAlive;
  }

  /** Resolves with true when the worker next reports that it is idle, or with false when it exits. */
  nextIdle(): Promise<boolean> {
    return this.#isAlive ? new Promise((resolve) => (this.#onIdle = resolve)) : Promise.resolve(false);
  }

  kill(): void {
    this.#isAlive = false;
    this.#child.kill("SIGKILL");
  }
}

export class WorkerPool {
  readonly #service: Service;
  readonly #sizeMax: number;
  readonly #failure = Promise.withResolvers<number>();
  readonly #waiting: ((worker: Worker) => void)[] = [];
  #idle: { readonly worker: Worker; readonly timer: Timer }[] = [];
  #size = 0;
  #isStarting = false;
  #growTimer: Timer | undefined;

  constructor(service: Service) {
    this.#service = service;
    this.#sizeMax = sizeMaxOf(service);
  }

  /** Resolves with an exit code if the only worker fails to start. */
  get failed(): Promise<number> {
    return this.#failure.promise;
  }

  async acquire(): Promise<Worker> {
    const idle = this.#idle.pop();
    clearTimeout(idle?.timer);
    if (idle !== undefined) return idle.worker;
    return new Promise((resolve) => {
      this.#waiting.push(resolve);
      this.#resize();
    });
  }

  release(worker: Worker): void {
    if (!worker.isAlive || worker.requests >= requestsMax) return worker.kill();
    const next = this.#waiting.shift();
    if (next === undefined)
      this.#idle.push({ worker, timer: setTimeout(() => this.#retire(worker), idleMs) });
    else next(worker);
    this.#resize();
  }

  #retire(worker: Worker): void {
    if (this.#idle.length === 1) return;
    this.#forget(worker);
    worker.kill();
  }

  #forget(worker: Worker): void {
    this.#idle = this.#idle.filter((idle) => idle.worker !== worker);
  }

  #resize(): void {
    if (this.#size === 0) void this.#start();
    if (this.#waiting.length > 0 && !this.#isStarting && this.#size < this.#sizeMax) {
      this.#growTimer ??= setTimeout(() => void this.#start(), growDelayMs);
      return;
    }
    clearTimeout(this.#growTimer);
    this.#growTimer = undefined;
  }

  async #start(): Promise<void> {
    this.#size += 1;
    this.#isStarting = true;
    clearTimeout(this.#growTimer);
    this.#growTimer = undefined;
    const worker = new Worker(this.#service);
    const isReady = await worker.nextIdle();
    this.#isStarting = false;
    if (isReady) this.release(worker);
    const exitCode = await worker.exited;
    if (!isReady && this.#size === 1) return this.#failure.resolve(exitCode);
    this.#size -= 1;
    this.#forget(worker);
    this.#resize();
  }
}

/** Returns the number of workers that fit in the memory limit, by an estimate from the component's size. */
function sizeMaxOf({ settings: { memoryBytes }, component }: Service): number {
  if (memoryBytes === 0) return workersMax;
  const codeBytes = component.cores.reduce((sum, [, bytes]) => sum + bytes.length, 0);
  return Math.max(1, Math.min(workersMax, Math.floor(memoryBytes / (96 * mebibyte + 12 * codeBytes))));
}
