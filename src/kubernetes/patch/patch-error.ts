/** The error for a patch that is malformed or does not fit the object. Its message quotes no value. */
export class PatchError extends Error {}
