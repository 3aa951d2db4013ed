/** The model of one object: the values that a read may return, given the responses that users have received. */

/** The value of an object that does not exist. Every other value is written only once. */
export const absent = "absent";

export class Expected {
  /** The last value that the main side has acknowledged, or that an audit has found. */
  acknowledged = absent;
  /** The writes that may take effect until the next audit: those with an unknown outcome, and those of a side that is cut off. */
  readonly #possible = new Set<string>();
  /** Whether the main side has deleted the object since the last audit. */
  #wasDeleted = false;
  /** Whether it has then used the name again, for an object that the other side cannot know. */
  #isRecreated = false;

  get values(): readonly string[] {
    return [...new Set([this.acknowledged, ...this.#possible])];
  }

  acknowledge(value: string): void {
    if (value === absent) this.#wasDeleted = true;
    else if (this.#wasDeleted) {
      this.#isRecreated = true;
      // A deletion removes only the object that it named.
      this.#possible.delete(absent);
    }
    this.acknowledged = value;
  }

  allow(value: string): void {
    this.#possible.add(value);
  }

  /** Records a write on a side that is cut off. */
  allowFromOtherSide(value: string): void {
    if (value !== absent || !this.#isRecreated) this.allow(value);
  }

  /** Records the value on which a whole fleet has converged. */
  settle(value: string): void {
    this.acknowledged = value;
    this.#possible.clear();
    this.#wasDeleted = false;
    this.#isRecreated = false;
  }

  /** Describes the violation, if `found` is not allowed. */
  problemWith(found: string, subject: string): string | undefined {
    const { values } = this;
    if (values.includes(found)) return undefined;
    const check = this.acknowledged === absent ? "Y2" : "Y1";
    return `${check}: ${subject} is ${found}, but must be ${values.join(" or ")}`;
  }
}
