// The types of indexes and feeds.
export const plain = (value) => (value instanceof Date ? value.toISOString() : value);
