"""The limit on complexity refuses new functions, and its list of exceptions only shrinks."""

from tools.check_complexity import HIGHEST, breaches, complex_functions


def with_conditions(count: int) -> str:
    return "class A:\n    def f(self, x):\n        return " + " + ".join(["(1 if x else 2)"] * count)


def test_branches_inside_expressions_count() -> None:
    assert list(complex_functions(with_conditions(HIGHEST - 1))) == []
    assert list(complex_functions(with_conditions(HIGHEST))) == [("A.f", HIGHEST + 1)]


def test_a_new_function_is_refused_and_an_exception_without_need_must_go() -> None:
    new, needless = breaches({"a.py:new": 21, "a.py:old": 40}, {"a.py:old", "a.py:gone"})
    assert new.startswith("a.py:new has the complexity 21")
    assert needless.startswith("delete a.py:gone")
