/**
 * Local health awareness (Lifeguard 4.1). A node that misses acks, runs late, or learns that others suspect
 * it may itself be the faulty node. Such a node raises its health score, and its probe timeouts grow with the
 * score.
 */
export class Awareness {
  readonly #scoreMax: number;
  #score = 0;

  /** Scores run from 0, healthy, to `factorMax - 1`. */
  constructor(factorMax: number) {
    this.#scoreMax = factorMax - 1;
  }

  get score(): number {
    return this.#score;
  }

  adjust(delta: number): void {
    this.#score = Math.min(this.#scoreMax, Math.max(0, this.#score + delta));
  }

  /** Returns `baseMs` scaled by local health: base * (score + 1). */
  scaled(baseMs: number): number {
    return baseMs * (this.#score + 1);
  }
}
