/**
 * A table whose names are compared with those of addresses and of the cluster. Other objects also have members that nobody wrote there,
 * such as "constructor".
 */
export const withoutPrototype = <T>(table: Record<string, T>): Record<string, T> => Object.setPrototypeOf(table, null);
