/**
 * Removes an object's prototype, so that it is safe to index with names from URLs or the cluster, such as
 * "constructor".
 */
export const withoutPrototype = <T>(table: Record<string, T>): Record<string, T> => Object.setPrototypeOf(table, null);
