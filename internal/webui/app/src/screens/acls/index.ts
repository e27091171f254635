// The ACL screens.
import check from './check.tsx';
import { withACLLayout } from './layout.tsx';
import methods, { AuthMethodScreen as method } from './methods.tsx';
import policies from './policies.tsx';
import policy from './policy.tsx';
import role from './role.tsx';
import roles from './roles.tsx';
import token from './token.tsx';
import tokens from './tokens.tsx';

export const Tokens = withACLLayout(tokens);
export const TokenScreen = withACLLayout(token);
export const Policies = withACLLayout(policies);
export const PolicyScreen = withACLLayout(policy);
export const Roles = withACLLayout(roles);
export const RoleScreen = withACLLayout(role);
export const AuthMethods = withACLLayout(methods);
export const AuthMethodScreen = withACLLayout(method);
export const CheckScreen = withACLLayout(check);
