package api

// AnonymousAccessorID is the accessor ID of the token that is used for requests without one.
const AnonymousAccessorID = "00000000-0000-0000-0000-000000000002"

// HiddenSecret replaces a token's secret ID in responses to callers that are not allowed to see it.
const HiddenSecret = "<hidden>"
